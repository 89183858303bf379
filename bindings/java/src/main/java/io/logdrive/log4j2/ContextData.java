package io.logdrive.log4j2;

import io.logdrive.Attributes;
import io.logdrive.internal.EventBuffer;
import org.apache.logging.log4j.util.IndexedReadOnlyStringMap;
import org.apache.logging.log4j.util.ReadOnlyStringMap;

/**
 * Copies an event's thread context. The {@code forEach} of Log4j's default map allocates and sorts
 * its keys for every event, so the previous event's keys are reused while they match.
 */
final class ContextData {
  /** A longer value is not kept alive by the buffer. */
  private static final int VALUE_CHARS_MAX = 1024;

  private ContextData() {}

  static void put(ReadOnlyStringMap context, EventBuffer buffer) {
    int size = context.size();
    if (size == 0) {
      return;
    }
    if (context instanceof IndexedReadOnlyStringMap) {
      putIndexed((IndexedReadOnlyStringMap) context, buffer.attributes);
      return;
    }
    String[] entries = buffer.context;
    if (size != buffer.contextSize || !readValues(context, entries, size)) {
      buffer.contextSize = 0;
      context.forEach(ContextData::putAndKeepKey, buffer);
      return;
    }
    Attributes attributes = buffer.attributes;
    for (int at = 0; at < 2 * size; at += 2) {
      attributes.put(entries[at], entries[at + 1]);
    }
  }

  /** The garbage-free map, in which a lookup by key is a binary search. */
  private static void putIndexed(IndexedReadOnlyStringMap context, Attributes attributes) {
    for (int at = 0; at < context.size(); at++) {
      Object value = context.getValueAt(at);
      attributes.put(context.getKeyAt(at), value);
    }
  }

  private static void putAndKeepKey(String key, Object value, EventBuffer buffer) {
    buffer.attributes.put(key, value);
    if (key != null && 2 * buffer.contextSize < buffer.context.length) {
      buffer.context[2 * buffer.contextSize++] = key;
    }
  }

  /** Returns false unless every key has a short string. */
  private static boolean readValues(ReadOnlyStringMap context, String[] entries, int size) {
    for (int at = 0; at < 2 * size; at += 2) {
      Object value = context.getValue(entries[at]);
      if (!(value instanceof String) || ((String) value).length() > VALUE_CHARS_MAX) {
        return false;
      }
      // Avoids the garbage collector's write barrier.
      if (entries[at + 1] != value) {
        entries[at + 1] = (String) value;
      }
    }
    return true;
  }
}
