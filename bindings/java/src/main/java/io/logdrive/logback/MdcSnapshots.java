package io.logdrive.logback;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import ch.qos.logback.core.Context;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import org.slf4j.spi.MDCAdapter;

/** Recognizes the immutable copy of a thread's MDC, which Logback gives to each event until the MDC changes. */
final class MdcSnapshots {
  private static final boolean CONTEXT_HAS_ADAPTER = LogdriveAppenderBase.hasMethod(LoggerContext.class, "getMDCAdapter");
  private static final Class<?> UNMODIFIABLE_MAP = Collections.unmodifiableMap(new HashMap<>()).getClass();

  private MdcSnapshots() {}

  /** Returns whether {@code entries} is the calling thread's copy. Any other map may change, even behind an unmodifiable view. */
  static boolean isSnapshot(Map<String, String> entries, Context context) {
    if (entries.getClass() != UNMODIFIABLE_MAP || !CONTEXT_HAS_ADAPTER || !(context instanceof LoggerContext)) {
      return false;
    }

    MDCAdapter adapter = ((LoggerContext) context).getMDCAdapter();
    boolean isOfLogback = adapter != null && adapter.getClass() == LogbackMDCAdapter.class;
    return isOfLogback && ((LogbackMDCAdapter) adapter).getPropertyMap() == entries;
  }
}
