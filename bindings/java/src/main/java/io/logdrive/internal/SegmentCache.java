package io.logdrive.internal;

import io.logdrive.RawValues;

/**
 * The encoded value that was last passed at each position of a call, with what it was made of.
 *
 * <p>Consecutive events of a thread mostly have the same millisecond, thread name and context. Comparing
 * references and copying bytes is faster than converting and encoding them again.
 */
final class SegmentCache {
  private static final int ENTRIES = 16;
  private static final int VALUE_BYTES_MAX = 192;

  private final Entry[] entries = new Entry[ENTRIES];

  private static final class Entry {
    final byte[] bytes = new byte[VALUE_BYTES_MAX];
    /** Negative if the value did not fit. */
    int length;

    Object owner;
    Object source;
    long number;
  }

  /** Adds the value that {@code owner} has made of the same source and number. Returns false if there is none. */
  boolean repeat(int position, Object owner, Object source, long number, RawValues out) {
    Entry entry = position < ENTRIES ? entries[position] : null;
    boolean isKnown = entry != null && entry.source == source && entry.number == number && entry.owner == owner && entry.length >= 0;
    if (isKnown) {
      out.add(entry.bytes, entry.length);
    }
    return isKnown;
  }

  /** Keeps the latest of the values for {@link #repeat}. */
  void keep(int position, Object owner, Object source, long number, RawValues values) {
    if (position >= ENTRIES) {
      return;
    }
    if (entries[position] == null) {
      entries[position] = new Entry();
    }
    Entry entry = entries[position];
    entry.length = values.copyLatest(entry.bytes);
    entry.owner = owner;
    entry.source = entry.length < 0 ? null : source;
    entry.number = number;
  }

  /** Adds a string. */
  void add(int position, Object owner, String text, RawValues out) {
    if (!repeat(position, owner, text, 0, out)) {
      out.add(text);
      keep(position, owner, text, 0, out);
    }
  }
}
