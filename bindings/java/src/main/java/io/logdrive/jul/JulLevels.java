package io.logdrive.jul;

import io.logdrive.internal.FrameworkLevels;
import java.util.HashMap;
import java.util.Map;
import java.util.logging.Level;
import java.util.logging.LogManager;
import java.util.logging.Logger;

/** The levels of java.util.logging. */
final class JulLevels extends FrameworkLevels {
  /** The log manager forgets a logger, and its level, once nothing refers to it. */
  private final Map<String, Logger> retained = new HashMap<>();

  JulLevels() {
    super(LogManager::getLogManager);
  }

  @Override
  protected Object get(Object context, String name) {
    return Logger.getLogger(name).getLevel();
  }

  @Override
  protected void set(Object context, String name, Object level) {
    retained.computeIfAbsent(name, Logger::getLogger).setLevel((Level) level);
    if (level == null) {
      retained.remove(name);
    }
  }

  @Override
  protected Object level(String name) {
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
