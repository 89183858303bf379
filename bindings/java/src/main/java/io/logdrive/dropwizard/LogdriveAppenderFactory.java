package io.logdrive.dropwizard;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.spi.DeferredProcessingAware;
import ch.qos.logback.core.status.Status;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonTypeName;
import io.dropwizard.logging.common.AbstractAppenderFactory;
import io.dropwizard.logging.common.async.AsyncAppenderFactory;
import io.dropwizard.logging.common.filter.FilterFactory;
import io.dropwizard.logging.common.filter.LevelFilterFactory;
import io.dropwizard.logging.common.filter.NullLevelFilterFactory;
import io.dropwizard.logging.common.layout.LayoutFactory;
import io.dropwizard.util.Duration;
import io.logdrive.logback.LogbackMasks;
import io.logdrive.logback.LogdriveAccessAppender;
import io.logdrive.logback.LogdriveAppender;
import io.logdrive.logback.LogdriveAppenderBase;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * The appender {@code type: logdrive} in the YAML file of Dropwizard 3 and newer.
 *
 * <p>For the application's log, it builds a {@link LogdriveAppender}, which sends each message with its
 * attributes as the other appenders mask them, or the line of {@code logFormat} or {@code layout} if one is set.
 * For the request log, it builds a {@link LogdriveAccessAppender}, which sends each line at INFO.
 *
 * <p>Unlike Dropwizard's own appenders, these are not behind a queue, which would drop records in a burst
 * and lose them in a crash. The settings of that queue are therefore refused. {@code threshold},
 * {@code filterFactories}, {@code timeZone} and {@code includeCallerData} apply as usual. An invalid setting fails the
 * command, but {@code check} does not open the request log. A shaded jar must merge {@code META-INF/services}.
 *
 * <p>With Dropwizard 2, or to keep a {@code logback.xml}, declare a {@link LogdriveAppender} in that file. Set the
 * {@code type} of {@code logging} and of {@code server.requestLog} to {@code external}, and override the application's
 * {@code bootstrapLogging()} with an empty method.
 *
 * @param <E> the event type
 */
@JsonTypeName(LogdriveAppenderFactory.TYPE)
public final class LogdriveAppenderFactory<E extends DeferredProcessingAware> extends AbstractAppenderFactory<E> {
  static final String TYPE = "logdrive";

  private String url;
  private String stream;
  private Map<String, String> options = Collections.emptyMap();
  private String mdcKey;

  /** Returns the destination URL, or null for {@code LOGDRIVE_URL}. */
  @JsonProperty
  public String getUrl() {
    return url;
  }

  /** Sets the destination URL. Defaults to {@code LOGDRIVE_URL}. Without either, the appender is off. */
  @JsonProperty
  public void setUrl(String url) {
    this.url = url;
  }

  /** Returns the topic, or null for the one in the URL. */
  @JsonProperty
  public String getStream() {
    return stream;
  }

  /** Sets a topic other than the one in the URL. */
  @JsonProperty
  public void setStream(String stream) {
    this.stream = stream;
  }

  /** Returns the client options by name. */
  @JsonProperty
  public Map<String, String> getOptions() {
    return options;
  }

  /** Sets client options, which override those in the URL. Quote {@code "off"}, which YAML otherwise reads as false. */
  @JsonProperty
  public void setOptions(Map<String, String> options) {
    // YAML reads a key without entries as null.
    Map<String, String> given = options == null ? Collections.emptyMap() : options;

    for (Map.Entry<String, String> option : given.entrySet()) {
      if (option.getValue() == null) {
        throw new IllegalArgumentException("the option '" + option.getKey() + "' has no value; give it one, or remove it");
      }
    }
    this.options = Collections.unmodifiableMap(new LinkedHashMap<>(given));
  }

  /** Returns the name of the MDC entry whose value becomes the record key, or null. */
  @JsonProperty
  public String getMdcKey() {
    return mdcKey;
  }

  /** Sets the name of the MDC entry whose value becomes the record key. The request log has no MDC. */
  @JsonProperty
  public void setMdcKey(String mdcKey) {
    this.mdcKey = mdcKey;
  }

  /** Refuses any value but the default. */
  @Override
  public void setQueueSize(int queueSize) {
    refuseIf(queueSize != getQueueSize(), "queueSize", "remove it");
  }

  /** Refuses any value but the default. */
  @Override
  public void setDiscardingThreshold(int discardingThreshold) {
    refuseIf(discardingThreshold != getDiscardingThreshold(), "discardingThreshold", "remove it");
  }

  /** Refuses any value but the default. */
  @Override
  public void setNeverBlock(boolean neverBlock) {
    refuseIf(neverBlock, "neverBlock", "use the option ring.full=refuse");
  }

  /** Refuses any value but the default. */
  @Override
  public void setMessageRate(Duration messageRate) {
    refuseIf(messageRate != null, "messageRate", "use the option site.rate_max");
  }

  /** The defaults pass, because Dropwizard writes and reads back a configuration that has no file. */
  private static void refuseIf(boolean isSet, String setting, String remedy) {
    if (isSet) {
      throw new IllegalArgumentException(setting + " does not apply to logdrive, which is not behind Dropwizard's queue; " + remedy);
    }
  }

  /**
   * Returns the started appender.
   *
   * @throws IllegalArgumentException if a setting is invalid or the native library does not load, so that Dropwizard's command fails
   */
  @Override
  public Appender<E> build(
      LoggerContext context,
      String applicationName,
      LayoutFactory<E> layoutFactory,
      LevelFilterFactory<E> levelFilterFactory,
      AsyncAppenderFactory<E> asyncAppenderFactory) {
    // Requests have no level, in both types of request log. The type of their events differs between versions.
    boolean isRequestLog = levelFilterFactory instanceof NullLevelFilterFactory;
    LogdriveAppenderBase<E> appender = isRequestLog ? requestAppender() : applicationAppender();

    appender.setContext(context);
    appender.setName(isRequestLog ? "logdrive-requests" : "logdrive");
    appender.setUrl(url);
    appender.setStream(stream);
    options.forEach((name, value) -> appender.addOption(name + "=" + value));

    // Dropwizard treats an empty logFormat as none.
    boolean hasFormat = layout != null || logFormat != null && !logFormat.isEmpty();
    if (isRequestLog || hasFormat) {
      appender.setLayout(buildLayout(context, layoutFactory));
    } else {
      new LogbackMasks(context).applyTo((LogdriveAppender) appender);
    }

    appender.addFilter(levelFilterFactory.build(threshold));
    for (FilterFactory<E> filter : getFilterFactories()) {
      appender.addFilter(filter.build());
    }

    appender.start();
    String error = lastErrorOf(appender);
    if (error != null) {
      appender.stop();
      throw new IllegalArgumentException(error);
    }
    return appender;
  }

  private LogdriveAppenderBase<E> requestAppender() {
    if (mdcKey != null) {
      throw new IllegalArgumentException("mdcKey does not apply to the request log, which has no MDC; remove it");
    }
    return new LogdriveAccessAppender<>();
  }

  @SuppressWarnings("unchecked")
  private LogdriveAppenderBase<E> applicationAppender() {
    LogdriveAppender appender = new LogdriveAppender();
    appender.setMdcKey(mdcKey);
    appender.setLocation(isIncludeCallerData());
    return (LogdriveAppenderBase<E>) appender;
  }

  /** An appender says only in a status why it cannot deliver, and Dropwizard would run on. Returns null if it can. */
  private static String lastErrorOf(LogdriveAppenderBase<?> appender) {
    String message = null;
    for (Status status : appender.getStatusManager().getCopyOfStatusList()) {
      if (status.getOrigin() == appender && status.getLevel() == Status.ERROR) {
        message = status.getMessage();
      }
    }
    return message;
  }
}
