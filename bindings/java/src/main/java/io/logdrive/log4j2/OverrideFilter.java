package io.logdrive.log4j2;

import io.logdrive.internal.FrameworkLevels;
import java.util.Collections;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.Marker;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.LoggerConfig;
import org.apache.logging.log4j.core.filter.AbstractFilter;
import org.apache.logging.log4j.message.Message;

/**
 * Overrides levels as the last context-wide filter, which Log4j consults just before a logger's level.
 *
 * <p>Setting levels would change more: a new {@link LoggerConfig} hides its parent's properties and
 * {@code includeLocation}, and {@code updateLoggers} discards what {@link Logger#setLevel} has set.
 */
final class OverrideFilter extends AbstractFilter implements FrameworkLevels.Loggers {
  private final Configuration configuration;
  private volatile Map<String, String> rules = Collections.emptyMap();
  private volatile boolean mayRaise;
  /** By logger name. Replaced at each poll, which bounds it and picks up the application's changes. */
  private volatile Map<String, Optional<Level>> cache = new ConcurrentHashMap<>();

  OverrideFilter(Configuration configuration) {
    this.configuration = configuration;
  }

  @Override
  public void override(Map<String, String> next, boolean mayRaise) {
    this.mayRaise = mayRaise;
    rules = next;
    cache = new ConcurrentHashMap<>();
    if (next.isEmpty()) {
      configuration.removeFilter(this);
    } else if (!CaptureFilter.isLast(this, configuration)) {
      configuration.removeFilter(this);
      configuration.addFilter(this);
    }
  }

  @Override
  public Result filter(Logger logger, Level level, Marker marker, Message message, Throwable thrown) {
    return decide(logger, level);
  }

  @Override
  public Result filter(Logger logger, Level level, Marker marker, Object message, Throwable thrown) {
    return decide(logger, level);
  }

  @Override
  public Result filter(Logger logger, Level level, Marker marker, String message, Object... parameters) {
    return decide(logger, level);
  }

  private Result decide(Logger logger, Level level) {
    if (logger == null || level == null) {
      return Result.NEUTRAL;
    }
    Map<String, Optional<Level>> known = cache;
    Optional<Level> override = known.get(logger.getName());
    if (override == null) {
      override = Optional.ofNullable(findLevel(logger, rules));
      known.put(logger.getName(), override);
    }
    Level own = logger.getLevel();
    boolean isEnabled = level.isMoreSpecificThan(override.orElse(own));
    if (isEnabled == level.isMoreSpecificThan(own)) {
      return Result.NEUTRAL;
    }
    return isEnabled ? Result.ACCEPT : Result.DENY;
  }

  /** Returns the level of the nearest rule. It only lowers that of a logger below it that has its own. */
  private Level findLevel(Logger logger, Map<String, String> rules) {
    String name = logger.getName();
    boolean isSetInCode = logger.getLevel() != configuration.getLoggerConfig(name).getLevel();
    while (!isSetInCode && !rules.containsKey(name) && !name.equals(FrameworkLevels.ROOT) && !hasLevel(name)) {
      name = FrameworkLevels.parent(name);
    }
    String rule = FrameworkLevels.nearestRule(name, rules);
    if (rule == null) {
      return null;
    }
    boolean isNamed = rules.containsKey(name);
    boolean isLower = !Level.valueOf(rule).isMoreSpecificThan(logger.getLevel());
    return isNamed && mayRaise || isLower && (isNamed || logger.getLevel() != Level.OFF) ? Level.valueOf(rule) : null;
  }

  private boolean hasLevel(String name) {
    LoggerConfig logger = configuration.getLoggers().get(name);
    try {
      return logger != null && LoggerConfig.class.getMethod("getExplicitLevel").invoke(logger) != null;
    } catch (ReflectiveOperationException before2172) {
      return true;
    }
  }
}
