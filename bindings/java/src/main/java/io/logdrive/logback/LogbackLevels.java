package io.logdrive.logback;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import io.logdrive.internal.FrameworkLevels;

/** The levels of a Logback context. */
final class LogbackLevels extends FrameworkLevels {
  LogbackLevels(LoggerContext context) {
    super(() -> context);
  }

  @Override
  protected Object get(Object context, String name) {
    return logger(context, name).getLevel();
  }

  @Override
  protected void set(Object context, String name, Object level) {
    logger(context, name).setLevel((Level) level);
  }

  @Override
  protected Object level(String name) {
    // Logback has no FATAL.
    return Level.toLevel(name, Level.OFF);
  }

  private static Logger logger(Object context, String name) {
    return ((LoggerContext) context).getLogger(name.equals(ROOT) ? Logger.ROOT_LOGGER_NAME : name);
  }
}
