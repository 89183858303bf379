package io.logdrive;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;

/**
 * Fields in the encoding of the core's {@code record::value}, which the native call validates.
 *
 * <p>A field is a 16-bit name length, a 28-bit value length, a 4-bit kind, the name and the value,
 * little-endian. To write one, call {@link #begin} and then one of the {@code end} methods.
 */
final class Fields extends Utf8Buffer {
  static final int STRING = 0;
  static final int NULL = 1;
  static final int BOOLEAN = 2;
  static final int SIGNED = 3;
  static final int UNSIGNED = 4;
  static final int DOUBLE = 5;
  static final int BYTES = 6;
  static final int ARRAY = 7;
  static final int MAP = 8;

  private static final int HEAD_BYTES = 6;
  private static final int KIND_SHIFT = 28;
  private static final int NAME_BYTES_MAX = 0xffff;
  private static final String RESERVED = "logdrive.";

  /** Like {@link #begin}, but renames a name that is not allowed at the top level. */
  int beginAttribute(String given) {
    String name = given == null ? "null" : given;
    return begin(name.isEmpty() || name.startsWith(RESERVED) ? "_" + name : name);
  }

  /** Writes the name, and returns the offset of the field. */
  int begin(String name) {
    reserve(HEAD_BYTES);
    int field = length;
    int start = field + HEAD_BYTES;
    length = start;

    append(name);
    if (length - start > NAME_BYTES_MAX) {
      length = start + NAME_BYTES_MAX;
      // Cut at a character boundary.
      while ((bytes[length] & 0xc0) == 0x80) {
        length--;
      }
    }

    int nameLength = length - start;
    bytes[field] = (byte) nameLength;
    bytes[field + 1] = (byte) (nameLength >> 8);
    return field;
  }

  /** Like {@link #begin} with an empty name. */
  int beginUnnamed() {
    reserve(HEAD_BYTES);
    int field = length;
    bytes[field] = 0;
    bytes[field + 1] = 0;
    length = field + HEAD_BYTES;
    return field;
  }

  /** Completes a field whose value is everything after its name. */
  void end(int field, int kind) {
    int valueLength = length - valueStart(field);
    putInt(field + 2, valueLength | (kind << KIND_SHIFT));
  }

  void endString(int field, String value) {
    append(value);
    end(field, STRING);
  }

  void endBoolean(int field, boolean value) {
    reserve(1);
    bytes[length++] = (byte) (value ? 1 : 0);
    end(field, BOOLEAN);
  }

  void endNumber(int field, int kind, long bits) {
    reserve(Long.BYTES);
    putInt(length, (int) bits);
    putInt(length + Integer.BYTES, (int) (bits >> Integer.SIZE));
    length += Long.BYTES;
    putInt(field + 2, Long.BYTES | kind << KIND_SHIFT);
  }

  void endDouble(int field, double value) {
    endNumber(field, DOUBLE, Double.doubleToRawLongBits(value));
  }

  /** Replaces whatever has been written of the last field's value. */
  void replace(int field, String value) {
    length = valueStart(field);
    endString(field, value);
  }

  int valueStart(int field) {
    return field + HEAD_BYTES + unsignedShort(bytes, field);
  }

  /** Returns the offset of the field that follows. */
  static int next(byte[] bytes, int field) {
    int word = unsignedShort(bytes, field + 2) | unsignedShort(bytes, field + 4) << Short.SIZE;
    return field + HEAD_BYTES + unsignedShort(bytes, field) + valueLength(word);
  }

  /** Returns whether one of the fields from {@code start} to {@code end} of {@code others} has the name of {@code field}. */
  static boolean isNameAmong(byte[] bytes, int field, byte[] others, int start, int end) {
    for (int other = start; other < end; other = next(others, other)) {
      if (haveSameName(bytes, field, others, other)) {
        return true;
      }
    }
    return false;
  }

  private static boolean haveSameName(byte[] bytes, int field, byte[] otherBytes, int other) {
    int length = unsignedShort(bytes, field);
    boolean isSame = length == unsignedShort(otherBytes, other);
    for (int at = HEAD_BYTES; isSame && at < HEAD_BYTES + length; at++) {
      isSame = bytes[field + at] == otherBytes[other + at];
    }
    return isSame;
  }

  private static int unsignedShort(byte[] bytes, int at) {
    return bytes[at] & 0xff | (bytes[at + 1] & 0xff) << 8;
  }

  private void putInt(int at, int value) {
    byte[] to = bytes;
    to[at] = (byte) value;
    to[at + 1] = (byte) (value >> 8);
    to[at + 2] = (byte) (value >> 16);
    to[at + 3] = (byte) (value >> 24);
  }

  /** Returns a copy with doubles as Java prints them. Non-null {@code texts} replace values. */
  Fields untyped(String[] texts) {
    Fields copy = new Fields();
    ByteBuffer view = ByteBuffer.wrap(bytes).order(ByteOrder.LITTLE_ENDIAN);
    for (int field = 0, index = 0; field < length; index++) {
      int word = view.getInt(field + 2);
      int value = valueStart(field);
      int size = value + valueLength(word) - field;

      copy.reserve(size);
      System.arraycopy(bytes, field, copy.bytes, copy.length, size);
      copy.length += size;

      int copied = copy.length - size;
      if (texts != null && texts[index] != null) {
        copy.replace(copied, texts[index]);
      } else if (word >>> KIND_SHIFT == DOUBLE) {
        copy.replace(copied, Double.toString(view.getDouble(value)));
      }
      field += size;
    }
    return copy;
  }

  /** Reads a value of an untyped record. {@code word} holds its length and kind. */
  static String readValue(ByteBuffer from, int word) {
    switch (word >>> KIND_SHIFT) {
      case NULL:
        return "null";
      case BOOLEAN:
        return Boolean.toString(from.get() != 0);
      case SIGNED:
        return Long.toString(from.getLong());
      default:
        return Native.string(from, valueLength(word));
    }
  }

  private static int valueLength(int word) {
    return word & ((1 << KIND_SHIFT) - 1);
  }
}
