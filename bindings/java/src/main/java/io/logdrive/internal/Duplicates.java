package io.logdrive.internal;

import java.util.LinkedHashMap;
import java.util.Map;

/** Recognises the further copies of an event that several loggers pass to one appender. Not API. */
public final class Duplicates {
  /** A filter or a full queue may drop a copy, whose event would otherwise stay. */
  private static final int EVENTS_MAX = 1024;

  /** By event, how many copies are still to come. The oldest is first. */
  private final Map<Object, Integer> expected = new LinkedHashMap<>();

  /** Returns true for one of every {@code copies} equal events, of which there are at least two. */
  public synchronized boolean isFirst(Object event, int copies) {
    if (expected.containsKey(event)) {
      expected.compute(event, (same, left) -> left > 1 ? left - 1 : null);
      return false;
    }

    if (expected.size() == EVENTS_MAX) {
      expected.remove(expected.keySet().iterator().next());
    }
    expected.put(event, copies - 1);
    return true;
  }
}
