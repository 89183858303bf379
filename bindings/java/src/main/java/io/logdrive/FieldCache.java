package io.logdrive;

/**
 * The encoded field that was last written at each position of a reused {@link Attributes}.
 *
 * <p>Consecutive events mostly have the same string objects as names, logger, thread and context.
 * Comparing references and copying bytes is faster than encoding them again.
 */
final class FieldCache {
  private static final int ENTRIES = 32;
  private static final int FIELD_BYTES_MAX = 128;

  private final Entry[] entries = new Entry[ENTRIES];

  private static final class Entry {
    final byte[] bytes = new byte[FIELD_BYTES_MAX];
    String name;
    /** Null if only the name is cached. */
    String value;

    int nameEnd;
    int valueEnd;
  }

  /** Like {@link Fields#beginAttribute}. */
  int begin(Fields out, int position, String name) {
    Entry entry = entry(position, name);
    if (entry == null) {
      return beginAndStore(out, position, name);
    }
    int field = out.length;
    out.append(entry.bytes, 0, entry.nameEnd);
    return field;
  }

  /** Writes a whole attribute with a value that is not null. */
  void putString(Fields out, int position, String name, String value) {
    Entry entry = entry(position, name);
    if (entry != null && entry.value == value) {
      out.append(entry.bytes, 0, entry.valueEnd);
    } else {
      putAndStore(out, position, name, value);
    }
  }

  private Entry entry(int position, String name) {
    Entry entry = position < ENTRIES ? entries[position] : null;
    return entry != null && entry.name == name ? entry : null;
  }

  private int beginAndStore(Fields out, int position, String name) {
    int field = out.beginAttribute(name);
    if (position < ENTRIES && out.length - field <= FIELD_BYTES_MAX) {
      if (entries[position] == null) {
        entries[position] = new Entry();
      }
      Entry entry = entries[position];
      entry.name = name;
      entry.value = null;
      entry.nameEnd = out.length - field;
      System.arraycopy(out.bytes, field, entry.bytes, 0, entry.nameEnd);
    }
    return field;
  }

  private void putAndStore(Fields out, int position, String name, String value) {
    int field = begin(out, position, name);
    out.endString(field, value);

    Entry entry = entry(position, name);
    if (entry != null && out.length - field <= FIELD_BYTES_MAX) {
      entry.value = value;
      entry.valueEnd = out.length - field;
      System.arraycopy(out.bytes, field, entry.bytes, 0, entry.valueEnd);
    }
  }
}
