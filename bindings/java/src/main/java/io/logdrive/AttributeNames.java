package io.logdrive;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** For adapters: what the name of an attribute means to the core, which is asked once. Thread-safe. */
public final class AttributeNames {
  private static final int REDACTED = 1;
  private static final int TRACE_ID = 2;
  private static final int SPAN_ID = 4;

  private static final int CACHED_NAMES_MAX = 1024;
  private static final int CACHED_NAME_CHARS_MAX = 256;

  private final long client;
  /** Null if the native library is loaded. */
  private final Fallback fallback;

  private final Map<String, Integer> answers = new ConcurrentHashMap<>();

  /** Which ID of a tracing library an attribute holds. */
  public enum Id {
    /** It is an ordinary attribute. */
    NONE,
    /** As in {@code trace_id} or {@code traceID}. */
    TRACE,
    /** As in {@code span_id} or {@code SpanId}. */
    SPAN
  }

  AttributeNames(long client, Fallback fallback) {
    this.client = client;
    this.fallback = fallback;
  }

  /** Returns the ID that an attribute of this name holds. That needs the native library. */
  public Id idOf(String name) {
    int flags = flags(name);
    if ((flags & TRACE_ID) != 0) {
      return Id.TRACE;
    }
    return (flags & SPAN_ID) != 0 ? Id.SPAN : Id.NONE;
  }

  boolean isRedacted(String name) {
    return (flags(name) & REDACTED) != 0;
  }

  private int flags(String name) {
    Integer known = answers.get(name);
    if (known != null) {
      return known;
    }

    int flags = ask(name);
    if (answers.size() < CACHED_NAMES_MAX && name.length() <= CACHED_NAME_CHARS_MAX) {
      answers.put(name, flags);
    }
    return flags;
  }

  private int ask(String name) {
    if (fallback == null) {
      return Native.nameFlags(client, Native.utf8(name));
    }
    return fallback.isRedacted(name) ? REDACTED : 0;
  }
}
