package io.logdrive.logback;

import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.IThrowableProxy;
import ch.qos.logback.classic.spi.StackTraceElementProxy;
import ch.qos.logback.classic.spi.ThrowableProxy;
import io.logdrive.internal.AppenderCore;
import io.logdrive.internal.ContextEntries;
import io.logdrive.internal.EventReader;
import io.logdrive.internal.ThrownChain;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import org.slf4j.event.KeyValuePair;

/** Reads Logback's events. */
final class Events implements EventReader<ILoggingEvent> {
  static final Events READER = new Events();

  private Events() {}

  @Override
  public String loggerName(ILoggingEvent event) {
    return event.getLoggerName();
  }

  /** Older versions of Logback leave the name of a virtual thread empty, and keep no thread ID. */
  @Override
  public String threadName(ILoggingEvent event) {
    String name = event.getThreadName();
    Thread current = Thread.currentThread();
    return name != null && name.isEmpty() && current.getName().isEmpty() ? AppenderCore.threadName(name, current.threadId()) : name;
  }

  @Override
  public Object level(ILoggingEvent event) {
    return event.getLevel();
  }

  @Override
  public CharSequence message(ILoggingEvent event, StringBuilder room) {
    return event.getFormattedMessage();
  }

  @Override
  public boolean hasContext(ILoggingEvent event) {
    Map<String, String> entries = event.getMDCPropertyMap();
    return entries != null && !entries.isEmpty();
  }

  /** A key-value counts as an entry. */
  @Override
  public void visitContext(ILoggingEvent event, ContextEntries room, BiConsumer<String, Object> visitor) {
    List<KeyValuePair> pairs = LogdriveAppender.IS_BEFORE_1_3 ? null : event.getKeyValuePairs();
    for (int at = 0; pairs != null && at < pairs.size(); at++) {
      visitor.accept(pairs.get(at).key, pairs.get(at).value);
    }

    if (hasContext(event)) {
      event.getMDCPropertyMap().forEach(visitor);
    }
  }

  /** The event has only the thread's name. */
  @Override
  public boolean isOfCurrentThread(ILoggingEvent event) {
    Thread current = Thread.currentThread();
    return AppenderCore.threadName(current.getName(), current.threadId()).equals(threadName(event));
  }

  @Override
  public boolean hasThrown(ILoggingEvent event) {
    return event.getThrowableProxy() != null;
  }

  @Override
  public boolean addThrown(ILoggingEvent event, ThrownChain chain) {
    return add(event.getThrowableProxy(), chain);
  }

  private static boolean add(IThrowableProxy proxy, ThrownChain chain) {
    if (proxy.getClass() != ThrowableProxy.class || !chain.admits(((ThrowableProxy) proxy).getThrowable())) {
      return false;
    }

    StackTraceElementProxy[] steps = proxy.getStackTraceElementProxyArray();
    List<StackTraceElement> frames = new ArrayList<>(steps.length);
    for (StackTraceElementProxy step : steps) {
      // Packaging data depends on the stack of the log call.
      if (step.getClassPackagingData() != null) {
        return false;
      }
      frames.add(step.getStackTraceElement());
    }

    chain.add(((ThrowableProxy) proxy).getThrowable(), proxy.getMessage(), frames, proxy.getSuppressed().length, proxy.getCause() != null);
    for (IThrowableProxy suppressed : proxy.getSuppressed()) {
      if (!add(suppressed, chain)) {
        return false;
      }
    }
    return proxy.getCause() == null || add(proxy.getCause(), chain);
  }
}
