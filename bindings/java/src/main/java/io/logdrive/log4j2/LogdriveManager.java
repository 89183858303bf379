package io.logdrive.log4j2;

import io.logdrive.internal.Margins;
import io.logdrive.internal.Outlet;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.logging.log4j.core.appender.AbstractManager;

/**
 * Carries an appender's outlet across a reconfiguration, which then neither flushes nor refuses
 * records: the new appender acquires it before the old one releases it.
 */
final class LogdriveManager extends AbstractManager {
  final Outlet outlet;

  private LogdriveManager(String name, Outlet outlet) {
    super(null, name);
    this.outlet = outlet;
  }

  /** {@code margins} is null without a layout. Throws as {@code Logdrive.open}. */
  static LogdriveManager of(String url, Map<String, String> options, String stream, Margins margins) {
    String name = "logdrive " + url + " " + options + " " + stream;
    return getManager(
        name,
        (key, nothing) -> new LogdriveManager(key, Outlet.open(url, options, stream, margins, LogdriveManager::warn)),
        (Object) null);
  }

  /** By default, the status logger shows nothing below ERROR. */
  private static void warn(String message) {
    LOGGER.error("logdrive: {}", message);
  }

  @Override
  protected boolean releaseSub(long timeout, TimeUnit unit) {
    String report = outlet.close();
    if (report != null) {
      warn(report);
    }
    return true;
  }
}
