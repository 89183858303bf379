package io.logdrive.logback;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.IThrowableProxy;
import ch.qos.logback.classic.spi.ThrowableProxyUtil;
import ch.qos.logback.core.CoreConstants;
import ch.qos.logback.core.Layout;
import ch.qos.logback.core.UnsynchronizedAppenderBase;
import ch.qos.logback.core.encoder.Encoder;
import ch.qos.logback.core.encoder.LayoutWrappingEncoder;
import io.logdrive.Attributes;
import io.logdrive.Code;
import io.logdrive.Severity;
import io.logdrive.internal.EventBuffer;
import io.logdrive.internal.Outlet;
import io.logdrive.internal.Texts;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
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
 * <p>{@code stop} flushes for up to {@code close.deadline}, but does not wait during an outage.
 */
public class LogdriveAppender extends UnsynchronizedAppenderBase<ILoggingEvent> {
  private static final Pattern UNDEFINED = Pattern.compile("[\\w.-]+" + CoreConstants.UNDEFINED_PROPERTY_SUFFIX);

  /** Logback 1.3 added instants, key-values and marker lists to its events. */
  private static final boolean IS_BEFORE_1_3 = !eventHas("getInstant");

  private final Map<String, String> options = new HashMap<>();
  private String url;
  private String stream;
  private String mdcKey;
  private boolean failFast;
  private Encoder<ILoggingEvent> encoder;
  private volatile Outlet outlet;

  /** Sets the destination URL. Defaults to {@code LOGDRIVE_URL}. */
  public void setUrl(String url) {
    this.url = url;
  }

  /** Sets a topic other than the one in the URL. */
  public void setStream(String stream) {
    this.stream = stream;
  }

  /** Sets the name of the MDC entry whose value becomes the record key. */
  public void setMdcKey(String mdcKey) {
    this.mdcKey = mdcKey;
  }

  /** Reports a missing native library as an error status, which stops Spring Boot's startup. */
  public void setFailFast(boolean failFast) {
    this.failFast = failFast;
  }

  /** Adds a client option, written as {@code name=value}. */
  public void addOption(String option) {
    Outlet.option(options, option);
  }

  /** Sets an encoder, whose output replaces the message and attributes. */
  public void setEncoder(Encoder<ILoggingEvent> encoder) {
    this.encoder = encoder;
  }

  /** Sets a layout in place of an encoder. Its output is sent as UTF-8. */
  public void setLayout(Layout<ILoggingEvent> layout) {
    LayoutWrappingEncoder<ILoggingEvent> wrapper = new LayoutWrappingEncoder<>();
    wrapper.setContext(getContext());
    wrapper.setLayout(layout);
    wrapper.setCharset(StandardCharsets.UTF_8);
    wrapper.start();
    encoder = wrapper;
  }

  /** Returns the underlying client, or null unless the appender is running. */
  public io.logdrive.Client client() {
    Outlet open = outlet;
    return open == null ? null : open.client();
  }

  @Override
  public void start() {
    if (isStarted()) {
      return;
    }
    warnOfUndefined(url);
    warnOfUndefined(stream);
    options.values().forEach(this::warnOfUndefined);
    try {
      outlet = Outlet.open(url, options, stream, this::warn);
    } catch (RuntimeException refused) {
      addError("appender '" + getName() + "' cannot start: " + refused.getMessage(), refused);
      return;
    }
    outlet.client().failure()
        .map(reason -> "appender '" + getName() + "' writes to standard error: " + reason)
        .ifPresent(failFast ? this::addError : this::addWarn);
    super.start();
  }

  private void warn(String message) {
    String text = "appender '" + getName() + "': " + message;
    addWarn(text);
    printUnlessListened(text);
  }

  /** Once it is configured, Logback shows statuses only to listeners, and has none by default. */
  private void printUnlessListened(String text) {
    if (getStatusManager() == null || getStatusManager().getCopyOfStatusListenerList().isEmpty()) {
      System.err.println("logdrive: " + text);
    }
  }

  /** Logback puts a text of its own where a variable has no value. */
  private void warnOfUndefined(String value) {
    Matcher undefined = UNDEFINED.matcher(String.valueOf(value));
    // Only the variable is shown, because the rest of the value may be a credential.
    while (undefined.find()) {
      addWarn("appender '" + getName() + "': a variable is not defined: " + undefined.group());
    }
  }

  @Override
  public void stop() {
    super.stop();
    Outlet open = outlet;
    if (open != null) {
      outlet = null;
      String report = open.close();
      if (report != null) {
        warn(report);
      }
    }
  }

  @Override
  protected void append(ILoggingEvent event) {
    Outlet open = outlet;
    if (open == null) {
      return;
    }
    try {
      String report = open.report(log(open, event));
      if (report != null) {
        warn(report);
      }
    } catch (Throwable defect) {
      // Logback lets errors through to the application.
      Texts.rethrowIfFatal(defect);
      if (open.countFailure()) {
        String text = "appender '" + getName() + "' cannot encode an event: " + Texts.of(defect);
        addError(text, defect);
        printUnlessListened(text);
      }
    }
  }

  private Code log(Outlet open, ILoggingEvent event) {
    Severity severity = severity(event.getLevel());
    if (!open.isEnabled(severity)) {
      return Code.OK;
    }
    Instant instant = IS_BEFORE_1_3 ? null : event.getInstant();
    long time = Outlet.nanos(instant == null ? Instant.ofEpochMilli(event.getTimeStamp()) : instant);
    try (EventBuffer buffer = open.buffer(time)) {
      String key = mdcKey == null ? null : event.getMDCPropertyMap().get(mdcKey);
      return encoder == null
          ? open.log(severity, key, event.getFormattedMessage(), describe(event, time, open, buffer.attributes))
          : open.log(severity, key, encoder.encode(event), buffer.attributes);
    }
  }

  private static boolean eventHas(String method) {
    try {
      ILoggingEvent.class.getMethod(method);
      return true;
    } catch (NoSuchMethodException absent) {
      return false;
    }
  }

  @SuppressWarnings("deprecation")
  private static List<Marker> markers(ILoggingEvent event) {
    if (!IS_BEFORE_1_3) {
      return event.getMarkerList();
    }
    return event.getMarker() == null ? null : Collections.singletonList(event.getMarker());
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

  private static Attributes describe(ILoggingEvent event, long time, Outlet outlet, Attributes attributes) {
    attributes.put("logger", event.getLoggerName()).put("thread", event.getThreadName());
    if (outlet.sendsTemplates() && event.getArgumentArray() != null) {
      Outlet.template(attributes, event.getMessage(), event.getArgumentArray().length);
    }
    Outlet.time(attributes, time);
    // Before the MDC, which can exceed the attribute limit.
    IThrowableProxy thrown = event.getThrowableProxy();
    if (thrown != null) {
      Outlet.exception(attributes, thrown.getClassName(), thrown.getMessage(), ThrowableProxyUtil.asString(thrown));
    }
    for (Map.Entry<String, String> entry : event.getMDCPropertyMap().entrySet()) {
      attributes.put(entry.getKey(), entry.getValue());
    }
    List<KeyValuePair> pairs = IS_BEFORE_1_3 ? null : event.getKeyValuePairs();
    if (pairs != null) {
      for (KeyValuePair pair : pairs) {
        attributes.put(pair.key, pair.value);
      }
    }
    List<Marker> markers = markers(event);
    if (markers != null && !markers.isEmpty()) {
      attributes.put("markers", Texts.of(markers.size() == 1 ? markers.get(0) : markers));
    }
    return attributes;
  }
}
