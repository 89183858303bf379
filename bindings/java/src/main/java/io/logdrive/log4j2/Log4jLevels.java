package io.logdrive.log4j2;

import io.logdrive.internal.FrameworkLevels;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.config.Configuration;

/** The levels of a Log4j configuration. */
final class Log4jLevels extends FrameworkLevels {
  /** An appender that was built in code may have no configuration. */
  Log4jLevels(Configuration own) {
    super(() -> own == null ? LoggerContext.getContext(false).getConfiguration() : own);
  }

  @Override
  protected Loggers loggers(Object context) {
    return new OverrideFilter((Configuration) context);
  }

  /** Both {@code addFilter} and {@code removeAppender} lock the configuration. */
  @Override
  protected Object outerLock(Object context) {
    return context;
  }
}
