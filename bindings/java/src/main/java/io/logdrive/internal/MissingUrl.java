package io.logdrive.internal;

import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;

/**
 * Turns off an appender that has no URL, as on a laptop. The frameworks' status channels are not told, because they
 * would print a stack trace or their whole history. Not API.
 */
public final class MissingUrl {
  private static final AtomicBoolean IS_REPORTED = new AtomicBoolean();

  private static volatile boolean isError;

  private MissingUrl() {}

  /**
   * Makes a missing URL an error, for a Spring Boot application that sets {@code logdrive.url}. If its own appender
   * were off, logdrive would add another, which lacks that one's encoder and filters.
   */
  public static void setError(boolean isError) {
    MissingUrl.isError = isError;
  }

  /** Returns whether the appender with these settings is off. Standard error names the first that is. The URL may be null. */
  public static boolean turnsOff(String appender, String url, Map<String, String> options) {
    if (isError || hasUrl(url, options)) {
      return false;
    }

    if (!IS_REPORTED.getAndSet(true)) {
      System.err.println("logdrive: " + appender + " is off, because it has no URL; to send its records, set LOGDRIVE_URL");
    }
    return true;
  }

  /** The core is not asked, because the native library may be missing. */
  private static boolean hasUrl(String url, Map<String, String> options) {
    Stream<String> variables =
        Stream.of("LOGDRIVE_URL", "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT").map(Environment::variable);
    return Stream.concat(Stream.of(url, options.get("url")), variables).anyMatch(it -> it != null && !it.isBlank());
  }
}
