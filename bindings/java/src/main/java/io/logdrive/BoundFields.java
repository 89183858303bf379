package io.logdrive;

import java.util.Arrays;

/** The encoded attributes of {@link Logger#with}. Immutable. */
final class BoundFields {
  static final BoundFields NONE = new BoundFields(new byte[0]);

  private final byte[] encoded;

  private BoundFields(byte[] encoded) {
    this.encoded = encoded;
  }

  /** Returns these fields and the newer ones, which replace those of the same name. */
  BoundFields with(Fields newer) {
    return new BoundFields(prependTo(newer.bytes, 0, newer.length, newer.length));
  }

  /**
   * Copies the {@code length} bytes of a record that starts with {@code fieldsLength} bytes of
   * fields, and puts the bound fields that it lacks in front.
   */
  byte[] prependTo(byte[] record, int offset, int fieldsLength, int length) {
    byte[] merged = new byte[encoded.length + length];
    int end = 0;
    int field = 0;
    while (field < encoded.length) {
      int next = Fields.next(encoded, field);
      if (!Fields.isNameAmong(encoded, field, record, offset, offset + fieldsLength)) {
        System.arraycopy(encoded, field, merged, end, next - field);
        end += next - field;
      }
      field = next;
    }

    System.arraycopy(record, offset, merged, end, length);
    return end == encoded.length ? merged : Arrays.copyOf(merged, end + length);
  }
}
