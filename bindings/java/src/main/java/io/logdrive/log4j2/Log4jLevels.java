package io.logdrive.log4j2;

import io.logdrive.internal.FrameworkLevels;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.LoggerConfig;

/** The levels of a Log4j configuration. */
final class Log4jLevels extends FrameworkLevels {
  /** Exists only for an override. */
  private static final class Temporary extends LoggerConfig {
    Temporary(String name, Level level) {
      super(name, level, true);
    }
  }

  /** An appender that was built in code may have no configuration. */
  Log4jLevels(Configuration own) {
    super(() -> own == null ? LoggerContext.getContext(false).getConfiguration() : own);
  }

  @Override
  protected Object get(Object context, String name) {
    LoggerConfig logger = find((Configuration) context, name);
    try {
      return logger == null ? null : LoggerConfig.class.getMethod("getExplicitLevel").invoke(logger);
    } catch (ReflectiveOperationException before2172) {
      return logger.getLevel();
    }
  }

  @Override
  protected void set(Object context, String name, Object level) {
    Configuration configuration = (Configuration) context;
    LoggerConfig logger = find(configuration, name);
    if (logger == null) {
      configuration.addLogger(name, new Temporary(name, (Level) level));
    } else if (level == null && logger instanceof Temporary) {
      configuration.removeLogger(name);
    } else {
      logger.setLevel((Level) level);
    }
    LoggerContext loggers = configuration.getLoggerContext();
    if (loggers != null) {
      loggers.updateLoggers();
    }
  }

  @Override
  protected Object level(String name) {
    return Level.valueOf(name);
  }

  private static LoggerConfig find(Configuration configuration, String name) {
    return name.equals(ROOT) ? configuration.getRootLogger() : configuration.getLoggers().get(name);
  }
}
