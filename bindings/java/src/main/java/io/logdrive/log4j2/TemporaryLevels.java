package io.logdrive.log4j2;

import io.logdrive.LevelRules;
import io.logdrive.internal.FrameworkLevels;
import io.logdrive.internal.SavedLevels;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.config.AppenderRef;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.LoggerConfig;
import org.apache.logging.log4j.core.config.Property;

/**
 * Sets levels as {@code Configurator.setLevel} does, but without its side effects: a new
 * {@link LoggerConfig} hides its parent's properties and {@code includeLocation}, and
 * {@code updateLoggers} discards what {@link Logger#setLevel} has set.
 */
final class TemporaryLevels extends SavedLevels<LoggerConfig, Level> implements FrameworkLevels.Loggers {
  /** Log4j 2.17.2 added it. Before, an inherited level cannot be told from an equal one. */
  private static final boolean HAS_EXPLICIT_LEVEL = hasExplicitLevel();

  private final Configuration configuration;
  /** The configurations that exist only for a rule, each with its level at creation. */
  private final Map<LoggerConfig, Level> created = new IdentityHashMap<>();
  /** The loggers whose level from {@link Logger#setLevel} a rule has replaced. */
  private final Map<Logger, Replaced> replaced = new WeakHashMap<>();

  private boolean hasChanged;

  private static final class Replaced {
    final Level own;
    final Level temporary;

    Replaced(Level own, Level temporary) {
      this.own = own;
      this.temporary = temporary;
    }
  }

  TemporaryLevels(Configuration configuration) {
    super(Level::valueOf, level -> -level.intLevel());
    this.configuration = configuration;
  }

  private static boolean hasExplicitLevel() {
    try {
      LoggerConfig.class.getMethod("getExplicitLevel");
      return true;
    } catch (NoSuchMethodException absent) {
      return false;
    }
  }

  @Override
  protected Level get(LoggerConfig logger) {
    return HAS_EXPLICIT_LEVEL ? logger.getExplicitLevel() : logger.getLevel();
  }

  @Override
  protected void set(LoggerConfig logger, Level level) {
    logger.setLevel(level);
    hasChanged = true;
  }

  @Override
  public String override(LevelRules rules, boolean mayRaise, boolean isNew) {
    LoggerContext context = Contexts.of(configuration);
    // Otherwise the context updates its loggers itself when it takes this configuration, or has left it.
    boolean isCurrent = context != null && context.getConfiguration() == configuration;
    Map<Logger, Level> setInCode = isCurrent ? levelsSetInCode(context, isNew) : new IdentityHashMap<>();

    hasChanged = isNew;
    if (isNew) {
      rules.levels.keySet().forEach(this::createIfAbsent);
    }

    Map<String, LoggerConfig> loggers = new HashMap<>(configuration.getLoggers());
    loggers.put(FrameworkLevels.ROOT, configuration.getRootLogger());
    String overruled = override(loggers, rules, mayRaise, isNew);

    for (LoggerConfig logger : created.keySet().toArray(new LoggerConfig[0])) {
      if (!rules.levels.containsKey(logger.getName())) {
        removeUnlessAdopted(logger);
      }
    }

    if (isCurrent && hasChanged) {
      context.updateLoggers();
      for (Map.Entry<Logger, Level> each : setInCode.entrySet()) {
        Logger logger = each.getKey();
        Level own = each.getValue();
        setInCode(logger, own, isNew ? temporary(logger.getName(), own, rules, mayRaise) : null);
      }
    }

    if (context == null && configuration.isStarted() && !rules.levels.isEmpty()) {
      return "logdrive cannot find the LoggerContext of its Log4j configuration; pass that to the configuration";
    }
    return overruled;
  }

  /** With {@code restores}, returns the application's levels in place of those that a rule has set. */
  private Map<Logger, Level> levelsSetInCode(LoggerContext context, boolean restores) {
    Map<Logger, Level> levels = new IdentityHashMap<>();
    for (Logger logger : context.getLoggers()) {
      Replaced earlier = replaced.get(logger);
      if (earlier != null && earlier.temporary == logger.getLevel()) {
        levels.put(logger, restores ? earlier.own : earlier.temporary);
      } else if (logger.getLevel() != logger.get().getLevel()) {
        levels.put(logger, logger.getLevel());
      }
    }

    if (restores) {
      replaced.clear();
    }
    return levels;
  }

  private void setInCode(Logger logger, Level own, Level temporary) {
    logger.setLevel(temporary == null ? own : temporary);
    if (temporary != null) {
      replaced.put(logger, new Replaced(own, temporary));
    }
  }

  /** The builder that replaces {@code createLogger} needs Log4j 2.17.2. */
  @SuppressWarnings("deprecation")
  private void createIfAbsent(String name) {
    LoggerConfig parent = configuration.getLoggerConfig(name);
    if (parent.getName().equals(name)) {
      return;
    }

    List<Property> inherited = parent.getPropertyList();
    Property[] properties = inherited == null ? null : inherited.toArray(new Property[0]);
    String location = Boolean.toString(parent.isIncludeLocation());
    LoggerConfig logger = LoggerConfig.createLogger(true, null, name, location, new AppenderRef[0], properties, configuration, null);
    logger.setLogEventFactory(parent.getLogEventFactory());
    logger.setParent(parent);

    configuration.addLogger(name, logger);
    created.put(logger, get(logger));
  }

  /** The application may have given it a level, an appender or a filter. */
  private void removeUnlessAdopted(LoggerConfig logger) {
    Level initial = created.remove(logger);
    boolean isPresent = configuration.getLoggers().get(logger.getName()) == logger;
    boolean isBare = logger.isAdditive() && !logger.hasFilter() && logger.getAppenders().isEmpty();
    if (isPresent && isBare && own(logger.getName()) == initial) {
      configuration.removeLogger(logger.getName());
    }
  }
}
