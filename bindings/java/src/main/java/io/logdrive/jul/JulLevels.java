package io.logdrive.jul;

import io.logdrive.internal.FrameworkLevels;
import io.logdrive.internal.SavedLevels;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogManager;
import java.util.logging.Logger;

/**
 * The levels of java.util.logging. Creates no logger, because {@link LogManager#addLogger} would then
 * refuse the application's own, which would have no handlers. Later loggers follow at the next poll.
 */
final class JulLevels extends FrameworkLevels {
  private static final AtomicBoolean HAS_LISTENER = new AtomicBoolean();

  private final Handler handler;

  JulLevels(Handler handler) {
    super(LogManager::getLogManager);
    this.handler = handler;
  }

  /** {@code readConfiguration} closes the root's handlers, and only a record would create them again. */
  static void recreateHandlersAfterReload(LogManager manager) {
    if (JulLevels.class.getClassLoader() != ClassLoader.getSystemClassLoader() || HAS_LISTENER.getAndSet(true)) {
      return;
    }
    manager.addConfigurationListener(() -> Logger.getLogger(ROOT).getHandlers());
  }

  @Override
  protected Collection<String> loggerNames(Object context) {
    return Collections.list(((LogManager) context).getLoggerNames());
  }

  @Override
  protected String obstacle(Object context, String level) {
    boolean isHidden = handler.getLevel().intValue() > level(level).intValue();
    return isHidden ? "its LogdriveHandler has the level " + handler.getLevel() + "; set the level on the logger instead" : null;
  }

  @Override
  protected Loggers loggers(Object context) {
    LogManager manager = (LogManager) context;
    SavedLevels<Logger, Level> saved =
        new SavedLevels<Logger, Level>(JulLevels::level, Level::intValue) {
          @Override
          protected Level get(Logger logger) {
            return logger.getLevel();
          }

          @Override
          protected void set(Logger logger, Level level) {
            logger.setLevel(level);
          }

          @Override
          protected Level initial(String name) {
            return parse(manager.getProperty(name + ".level"));
          }
        };
    return (rules, mayRaise, isNew) -> saved.override(existing(manager), rules, mayRaise, isNew);
  }

  private static Level parse(String property) {
    try {
      return property == null ? null : Level.parse(property.trim());
    } catch (IllegalArgumentException ignoredByTheManager) {
      return null;
    }
  }

  @Override
  protected boolean enables(Object context, String level) {
    return existing((LogManager) context).values().stream().anyMatch(logger -> logger.isLoggable(level(level)));
  }

  /** There is no hook for a disabled call. */
  @Override
  protected String capture(Object context, String level) {
    boolean isMissed = !level.equals(OFF) && !enables(context, level);
    return isMissed ? "java.util.logging discards the calls below a logger's level before any handler gets them" : null;
  }

  /** The log manager may be creating the handler, so the first poll comes soon enough. */
  @Override
  protected void whenConfigured(Runnable task) {}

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
