package io.logdrive;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;

/** For adapters: the values of one call of a {@link Composition}, in the order of their declaration. Reusable. */
public final class RawValues {
  /** No composition with more values can be registered. */
  private static final int COUNT_MAX = 40;

  private static final int TEXTS_START = COUNT_MAX * Long.BYTES;

  /** The texts, behind room for the words. */
  final Utf8Buffer buffer = new Utf8Buffer();

  /** Each integer, and the length of each text. */
  private final ByteBuffer words = ByteBuffer.allocate(TEXTS_START).order(ByteOrder.LITTLE_ENDIAN);

  private int count;
  private boolean isAscii;

  /** Creates an empty list. */
  public RawValues() {
    clear();
  }

  /** Removes all values, and returns to UTF-8. */
  public void clear() {
    buffer.clear();
    buffer.length = TEXTS_START;
    count = 0;
    isAscii = false;
  }

  /** Encodes the strings that follow as US-ASCII does, with {@code ?} for any other character. */
  public void useAscii() {
    isAscii = true;
  }

  /** Adds an integer. */
  public void add(long number) {
    words.putLong(count * Long.BYTES, number);
    count++;
  }

  /** Adds a string. */
  public void add(String text) {
    int start = buffer.length;
    buffer.append(text);
    endText(start);
  }

  /** Adds a string. */
  public void add(CharSequence text) {
    int start = buffer.length;
    buffer.append(text);
    endText(start);
  }

  /** Adds a string that is encoded already. */
  public void add(byte[] text, int length) {
    int start = buffer.length;
    buffer.append(text, 0, length);
    add(buffer.length - start);
  }

  /** Copies the latest value, which is a string, to {@code room}. Returns its length, or -1 if it does not fit. */
  public int copyLatest(byte[] room) {
    int length = (int) words.getLong((count - 1) * Long.BYTES);
    if (length > room.length) {
      return -1;
    }
    System.arraycopy(buffer.bytes, buffer.length - length, room, 0, length);
    return length;
  }

  private void endText(int start) {
    if (isAscii) {
      replaceNonAscii(start);
    }
    add(buffer.length - start);
  }

  private void replaceNonAscii(int start) {
    byte[] bytes = buffer.bytes;
    int end = start;
    for (int at = start; at < buffer.length; at++) {
      boolean isContinuation = (bytes[at] & 0xc0) == 0x80;
      if (!isContinuation) {
        bytes[end++] = bytes[at] < 0 ? (byte) '?' : bytes[at];
      }
    }
    buffer.length = end;
  }

  /** Puts the words in front of the texts, and returns the offset of the first. */
  int finish() {
    int start = TEXTS_START - count * Long.BYTES;
    System.arraycopy(words.array(), 0, buffer.bytes, start, count * Long.BYTES);
    return start;
  }
}
