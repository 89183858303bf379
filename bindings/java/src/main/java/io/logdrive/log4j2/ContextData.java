package io.logdrive.log4j2;

import io.logdrive.internal.ContextEntries;
import java.util.function.BiConsumer;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.util.IndexedReadOnlyStringMap;
import org.apache.logging.log4j.util.ReadOnlyStringMap;
import org.apache.logging.log4j.util.SortedArrayStringMap;

/**
 * Copies an event's thread context. The {@code forEach} of Log4j's default map allocates and sorts
 * its keys for every event, so the previous event's keys are reused while they match.
 */
final class ContextData {
  /** Log4j's default map, whose class is public only since 2.13.2. */
  private static final String ADAPTER_CLASS = LogEvent.class.getName().replace("LogEvent", "impl.JdkMapAdapterStringMap");

  private ContextData() {}

  /** Returns whether the entries of a context decide their order. */
  static boolean isSorted(ReadOnlyStringMap context) {
    return context.getClass() == SortedArrayStringMap.class || context.getClass().getName().equals(ADAPTER_CLASS);
  }

  /** Passes the context to {@code visitor}, and overwrites {@code entries}. */
  static void visit(ReadOnlyStringMap context, ContextEntries entries, BiConsumer<String, Object> visitor) {
    if (!read(context, entries)) {
      context.forEach((key, value, target) -> target.accept(key, value), visitor);
      return;
    }
    for (int at = 0; at < entries.size(); at++) {
      visitor.accept(entries.name(at), entries.value(at));
    }
  }

  /** Returns whether {@code entries} now has the whole context. */
  static boolean read(ReadOnlyStringMap context, ContextEntries entries) {
    int size = context.size();
    boolean mayMatch = size == entries.size();
    entries.clear();

    if (context instanceof IndexedReadOnlyStringMap) {
      // In the garbage-free map, a lookup by key is a binary search.
      IndexedReadOnlyStringMap indexed = (IndexedReadOnlyStringMap) context;
      for (int at = 0; at < size; at++) {
        entries.accept(indexed.getKeyAt(at), indexed.getValueAt(at));
      }
      return entries.isWhole();
    }

    for (int at = 0; mayMatch && at < size && entries.isWhole(); at++) {
      entries.accept(entries.name(at), context.getValue(entries.name(at)));
    }
    if (entries.size() < size) {
      entries.clear();
      context.forEach((key, value, all) -> all.accept(key, value), entries);
    }
    return entries.isWhole();
  }
}
