package io.logdrive.logback;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import io.logdrive.internal.FrameworkLevels;
import io.logdrive.internal.SavedLevels;
import java.util.HashMap;
import java.util.Map;

/** The levels of a Logback context. Its loggers are all alike, so creating one early is harmless. */
final class LogbackLevels extends FrameworkLevels {
  LogbackLevels(LoggerContext context) {
    super(() -> context);
  }

  @Override
  protected Loggers loggers(Object context) {
    LoggerContext owner = (LoggerContext) context;
    SavedLevels<Logger, Level> saved = new SavedLevels<>(Logger::getLevel, Logger::setLevel);
    return rules -> {
      Map<String, Level> levels = new HashMap<>();
      // Logback has no FATAL.
      rules.forEach((name, level) -> levels.put(name, Level.toLevel(level, Level.OFF)));
      saved.replace(levels, name -> owner.getLogger(name.equals(ROOT) ? Logger.ROOT_LOGGER_NAME : name));
    };
  }
}
