package io.logdrive.log4j2;

import io.logdrive.Backtraces;
import io.logdrive.internal.AppenderCore;
import io.logdrive.internal.ContextEntries;
import io.logdrive.internal.EventReader;
import io.logdrive.internal.ThrownChain;
import java.util.function.BiConsumer;
import org.apache.logging.log4j.core.LogEvent;

/** Reads Log4j's events. */
final class Events implements EventReader<LogEvent> {
  static final Events READER = new Events();

  private Events() {}

  @Override
  public String loggerName(LogEvent event) {
    return event.getLoggerName();
  }

  @Override
  public String threadName(LogEvent event) {
    return AppenderCore.threadName(event.getThreadName(), event.getThreadId());
  }

  @Override
  public Object level(LogEvent event) {
    return event.getLevel();
  }

  @Override
  public CharSequence message(LogEvent event, StringBuilder room) {
    return Messages.text(event.getMessage(), room);
  }

  @Override
  public boolean hasContext(LogEvent event) {
    return event.getContextData() != null && !event.getContextData().isEmpty();
  }

  @Override
  public void visitContext(LogEvent event, ContextEntries room, BiConsumer<String, Object> visitor) {
    if (hasContext(event)) {
      ContextData.visit(event.getContextData(), room, visitor);
    }
  }

  @Override
  public boolean isOfCurrentThread(LogEvent event) {
    return event.getThreadId() == Thread.currentThread().threadId();
  }

  /** A deserialized event has only the proxy. */
  @Override
  @SuppressWarnings("deprecation")
  public boolean hasThrown(LogEvent event) {
    return event.getThrown() != null || event.getThrownProxy() != null;
  }

  @Override
  public boolean addThrown(LogEvent event, ThrownChain chain) {
    return event.getThrown() != null && add(event.getThrown(), chain);
  }

  private static boolean add(Throwable thrown, ThrownChain chain) {
    if (!chain.admits(thrown)) {
      return false;
    }
    Throwable[] suppressed = thrown.getSuppressed();
    Throwable cause = thrown.getCause();
    chain.add(thrown, thrown.getMessage(), Backtraces.of(thrown), suppressed.length, cause != null);
    for (Throwable each : suppressed) {
      if (!add(each, chain)) {
        return false;
      }
    }
    return cause == null || add(cause, chain);
  }
}
