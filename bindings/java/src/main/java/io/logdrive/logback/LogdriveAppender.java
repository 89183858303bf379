package io.logdrive.logback;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.IThrowableProxy;
import ch.qos.logback.classic.spi.LoggingEvent;
import ch.qos.logback.classic.spi.LoggingEventVO;
import ch.qos.logback.classic.spi.ThrowableProxyUtil;
import ch.qos.logback.core.filter.Filter;
import io.logdrive.Attributes;
import io.logdrive.Code;
import io.logdrive.Severity;
import io.logdrive.internal.EventBuffer;
import io.logdrive.internal.FrameworkLevels;
import io.logdrive.internal.Outlet;
import java.time.Instant;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.slf4j.Marker;
import org.slf4j.event.KeyValuePair;

/**
 * A Logback appender. It copies each event to a ring buffer on the calling thread, so it needs no
 * AsyncAppender.
 *
 * <p>The logger, thread, time, throwable, MDC, key-values and markers become attributes. With an
 * {@code <encoder>} or a {@code <layout>}, only its output is sent. Oversized events are truncated.
 * Outages and losses are reported as rate-limited status warnings.
 *
 * <p>Appenders with the same URL and options share a client. {@code stop} does not wait during a
 * stall or an outage.
 */
public class LogdriveAppender extends LogdriveAppenderBase<ILoggingEvent> {
  /** Logback 1.3 added instants, key-values and marker lists to its events. */
  static final boolean IS_BEFORE_1_3 = !hasMethod(ILoggingEvent.class, "getInstant");

  private String mdcKey;
  private boolean location;
  /** Null outside a logger context. */
  private Dispatch dispatch;
  /** Whether a subclass or a filter sees each event before {@link #log}. */
  private volatile boolean mayMask = getClass() != LogdriveAppender.class;

  /** Sets the name of the MDC entry whose value becomes the record key. */
  public void setMdcKey(String mdcKey) {
    this.mdcKey = mdcKey;
  }

  /** Adds the caller's file, line and method, at the cost of a stack trace per event. */
  public void setLocation(boolean location) {
    this.location = location;
  }

  /** Declared here too, because compiled subclasses link to this signature. */
  @Override
  protected void append(ILoggingEvent event) {
    super.append(event);
  }

  @Override
  FrameworkLevels levels(Outlet open) {
    dispatch = getContext() instanceof LoggerContext ? new Dispatch((LoggerContext) getContext(), this) : null;
    return dispatch == null ? null : new LogbackLevels((LoggerContext) getContext(), this, dispatch, open);
  }

  @Override
  Code log(Outlet outlet, ILoggingEvent event) {
    return log(outlet, event, false);
  }

  /** A hidden event is a disabled call that {@link CaptureFilter} has copied. */
  Code log(Outlet outlet, ILoggingEvent event, boolean isHidden) {
    Severity severity = severity(event.getLevel());
    boolean isMasked = encoder != null || isOfApplication(event);
    Outlet open = outlet.admit(severity, event.getLoggerName(), event.getMessage(), isMasked, isHidden);
    if (open == null) {
      return Code.OK;
    }
    Instant instant = IS_BEFORE_1_3 ? null : event.getInstant();
    long time = Outlet.nanos(instant == null ? Instant.ofEpochMilli(event.getTimeStamp()) : instant);
    try (EventBuffer buffer = open.buffer(time)) {
      String key = mdcKey == null ? null : event.getMDCPropertyMap().get(mdcKey);
      if (encoder != null) {
        Map<String, String> context = open.hasRecorder() ? event.getMDCPropertyMap() : null;
        return open.log(severity, key, encoder.encode(event), charset(), buffer.attributes, context);
      }
      Attributes attributes = describe(event, time, open, buffer.attributes);
      Code code = null;
      if (key == null && (isHidden || isUnformatted(event))) {
        code = open.logDeferred(severity, event.getLoggerName(), event.getMessage(), event.getArgumentArray(), attributes);
      }
      return code != null ? code : open.log(severity, key, event.getFormattedMessage(), attributes);
    }
  }

  /** Once Logback has formatted a message, that text counts: a filter or another appender may have masked it. */
  private boolean isUnformatted(ILoggingEvent event) {
    boolean hasArguments = event.getClass() == LoggingEvent.class && event.getArgumentArray() != null;
    return hasArguments && !mayMask && dispatch != null && dispatch.isFirstReader(event.getLoggerName());
  }

  /** Notes that events may be masked before they are appended. */
  @Override
  public void addFilter(Filter<ILoggingEvent> filter) {
    mayMask |= !Dispatch.readsOnlyLevel(filter);
    super.addFilter(filter);
  }

  /** An application's own event class can mask the formatted message, but not the template. */
  private static boolean isOfApplication(ILoggingEvent event) {
    return event.getClass() != LoggingEvent.class && event.getClass() != LoggingEventVO.class;
  }

  @SuppressWarnings("deprecation")
  private static List<Marker> markers(ILoggingEvent event) {
    if (!IS_BEFORE_1_3) {
      return event.getMarkerList();
    }
    return event.getMarker() == null ? null : Collections.singletonList(event.getMarker());
  }

  /** Older versions of Logback leave the name of a virtual thread empty, and keep no thread ID. */
  private static String threadName(ILoggingEvent event) {
    String name = event.getThreadName();
    Thread current = Thread.currentThread();
    return name != null && name.isEmpty() && current.getName().isEmpty() ? Outlet.threadName(name, current.getId()) : name;
  }

  private static Severity severity(Level level) {
    switch (level.toInt()) {
      case Level.ERROR_INT:
        return Severity.ERROR;
      case Level.WARN_INT:
        return Severity.WARN;
      case Level.INFO_INT:
        return Severity.INFO;
      case Level.DEBUG_INT:
        return Severity.DEBUG;
      default:
        return Severity.TRACE;
    }
  }

  private Attributes describe(ILoggingEvent event, long time, Outlet outlet, Attributes attributes) {
    attributes.put("logger", event.getLoggerName()).put("thread", threadName(event));
    if (outlet.sendsTemplates() && event.getArgumentArray() != null && !isOfApplication(event)) {
      Outlet.template(attributes, event.getMessage(), event.getArgumentArray().length);
    }
    Outlet.time(attributes, time);
    boolean sendsLocation = location || outlet.client().showsLocation();
    StackTraceElement[] callers = sendsLocation ? event.getCallerData() : null;
    if (callers != null && callers.length > 0) {
      Outlet.location(attributes, callers[0]);
    }
    // Before the MDC, which can exceed the attribute limit.
    IThrowableProxy thrown = event.getThrowableProxy();
    if (thrown != null) {
      Outlet.exception(attributes, thrown.getClassName(), thrown.getMessage(), ThrowableProxyUtil.asString(thrown));
    }
    // The iterator of this unmodifiable map would wrap each entry.
    event.getMDCPropertyMap().forEach(attributes::put);
    List<KeyValuePair> pairs = IS_BEFORE_1_3 ? null : event.getKeyValuePairs();
    if (pairs != null) {
      for (KeyValuePair pair : pairs) {
        attributes.put(pair.key, pair.value);
      }
    }
    Object[] arguments = isOfApplication(event) ? null : event.getArgumentArray();
    for (int at = 0; arguments != null && at < arguments.length; at++) {
      // The class test is much faster than one for an interface that fails.
      boolean isValue = arguments[at] instanceof String || arguments[at] instanceof Number;
      if (!isValue) {
        LogstashMarkers.putArgument(arguments[at], attributes);
      }
    }
    List<Marker> markers = markers(event);
    if (markers != null && !markers.isEmpty()) {
      LogstashMarkers.putMarkers(markers, attributes);
    }
    return attributes;
  }
}
