package io.logdrive.jul;

import io.logdrive.internal.FrameworkLevels;
import io.logdrive.internal.SavedLevels;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.logging.Level;
import java.util.logging.LogManager;
import java.util.logging.Logger;

/**
 * The levels of java.util.logging. Creates no logger, because {@link LogManager#addLogger} would then
 * refuse the application's own, which would have no handlers. Later loggers follow at the next poll.
 */
final class JulLevels extends FrameworkLevels {
  JulLevels() {
    super(LogManager::getLogManager);
  }

  @Override
  protected Loggers loggers(Object context) {
    SavedLevels<Logger, Level> saved = new SavedLevels<>(Logger::getLevel, Logger::setLevel);
    return rules -> {
      Map<String, Logger> loggers = rules.isEmpty() ? Collections.emptyMap() : existing((LogManager) context);
      Map<String, Level> levels = new HashMap<>();
      loggers.forEach(
          (name, logger) -> {
            String rule = rules.get(name);
            if (rule == null && saved.own(name, logger) == null) {
              rule = ruleOfMissingAncestor(name, rules, loggers);
            }
            if (rule != null) {
              levels.put(name, level(rule));
            }
          });
      saved.replace(levels, loggers::get);
    };
  }

  private static Map<String, Logger> existing(LogManager manager) {
    Map<String, Logger> loggers = new HashMap<>();
    for (String name : Collections.list(manager.getLoggerNames())) {
      // Null for a logger that has been collected.
      loggers.computeIfAbsent(name, manager::getLogger);
    }
    // Not every log manager lists the root.
    loggers.computeIfAbsent(ROOT, manager::getLogger);
    return loggers;
  }

  private static String ruleOfMissingAncestor(String name, Map<String, String> rules, Map<String, Logger> loggers) {
    for (String above = parent(name); !above.equals(ROOT) && !loggers.containsKey(above); above = parent(above)) {
      if (rules.containsKey(above)) {
        return rules.get(above);
      }
    }
    return null;
  }

  private static Level level(String name) {
    switch (name) {
      case "trace":
        return Level.FINEST;
      case "debug":
        return Level.FINE;
      case "info":
        return Level.INFO;
      case "warn":
        return Level.WARNING;
      case "error":
        return Level.SEVERE;
      default:
        return Level.OFF;
    }
  }
}
