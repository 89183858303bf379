package io.logdrive.log4j2;

import io.logdrive.internal.Outlet;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.Marker;
import org.apache.logging.log4j.core.Filter;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.appender.AbstractAppender;
import org.apache.logging.log4j.core.config.AppenderRef;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.LoggerConfig;
import org.apache.logging.log4j.core.filter.AbstractFilter;
import org.apache.logging.log4j.core.filter.CompositeFilter;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.message.Message;
import org.apache.logging.log4j.message.MessageFactory;
import org.apache.logging.log4j.message.ReusableMessageFactory;
import org.apache.logging.log4j.spi.AbstractLogger;

/**
 * Passes the calls that are below their logger's level to one appender, for the flight recorder. It is
 * the last context-wide filter and decides nothing, so other appenders and {@code isDebugEnabled} are
 * unchanged.
 */
final class CaptureFilter extends AbstractFilter {
  private final AbstractAppender appender;
  private final Outlet outlet;
  private volatile Level lowest = Level.OFF;
  /**
   * The configurations between each logger and the appender, or none if its calls are not captured.
   * Replaced at each poll, which picks up the application's changes.
   */
  private volatile Map<String, List<LoggerConfig>> paths = new ConcurrentHashMap<>();

  CaptureFilter(AbstractAppender appender, Outlet outlet) {
    this.appender = appender;
    this.outlet = outlet;
  }

  void captureFrom(Configuration configuration, Level level) {
    lowest = level;
    paths = new ConcurrentHashMap<>();
    if (level == Level.OFF) {
      configuration.removeFilter(this);
    } else if (!isLast(this, configuration)) {
      configuration.removeFilter(this);
      configuration.addFilter(this);
    }
  }

  /** Returns whether only filters of this class follow {@code wanted}. */
  static boolean isLast(Filter wanted, Configuration configuration) {
    Filter filter = configuration.getFilter();
    boolean isLast = false;
    for (Filter each : filter instanceof CompositeFilter ? ((CompositeFilter) filter).getFiltersArray() : new Filter[] {filter}) {
      isLast = each == wanted || isLast && each instanceof CaptureFilter;
    }
    return isLast;
  }

  static boolean passes(AppenderRef reference, Level level) {
    return reference.getLevel() == null || level.isMoreSpecificThan(reference.getLevel());
  }

  @Override
  public Result filter(Logger logger, Level level, Marker marker, Message message, Throwable thrown) {
    if (message != null && isHidden(logger, level)) {
      outlet.capture(() -> append(logger, level, marker, message, thrown));
    }
    return Result.NEUTRAL;
  }

  @Override
  public Result filter(Logger logger, Level level, Marker marker, Object message, Throwable thrown) {
    // Any other object may be a supplier, which must not run.
    if (message instanceof CharSequence && isHidden(logger, level)) {
      outlet.capture(() -> append(logger, level, marker, message.toString(), null, thrown));
    }
    return Result.NEUTRAL;
  }

  @Override
  public Result filter(Logger logger, Level level, Marker marker, String format, Object... parameters) {
    // `isDebugEnabled` passes no format, and a call with suppliers no parameters.
    boolean hasParameters = parameters != null && parameters.length > 0;
    if (format != null && isHidden(logger, level) && (hasParameters || !format.contains("{}"))) {
      outlet.capture(() -> append(logger, level, marker, format, hasParameters ? parameters : null, null));
    }
    return Result.NEUTRAL;
  }

  private boolean isHidden(Logger logger, Level level) {
    boolean isBelow = logger != null && level != null && level.isMoreSpecificThan(lowest) && !level.isMoreSpecificThan(logger.getLevel());
    return isBelow && !path(logger).isEmpty();
  }

  private List<LoggerConfig> path(Logger logger) {
    List<LoggerConfig> known = paths.get(logger.getName());
    return known != null ? known : paths.computeIfAbsent(logger.getName(), name -> findPath(logger));
  }

  /** A logger that the application has set above INFO is meant to be quiet. */
  private List<LoggerConfig> findPath(Logger logger) {
    List<LoggerConfig> path = new ArrayList<>();
    boolean isQuiet = logger.getLevel().isMoreSpecificThan(logger.get().getParent() == null ? Level.OFF : Level.WARN);
    for (LoggerConfig each = logger.get(); each != null && !isQuiet; each = each.isAdditive() ? each.getParent() : null) {
      path.add(each);
      if (each.getAppenders().containsValue(appender)) {
        return path;
      }
    }
    return Collections.emptyList();
  }

  private void append(Logger logger, Level level, Marker marker, String format, Object[] parameters, Throwable thrown) {
    MessageFactory factory = logger.getMessageFactory();
    Message message = parameters == null ? factory.newMessage(format) : factory.newMessage(format, parameters);
    try {
      append(logger, level, marker, message, thrown);
    } finally {
      ReusableMessageFactory.release(message);
    }
  }

  private void append(Logger logger, Level level, Marker marker, Message message, Throwable thrown) {
    Throwable cause = thrown == null ? message.getThrowable() : thrown;
    String caller = AbstractLogger.class.getName();
    LogEvent event = new Log4jLogEvent(logger.getName(), marker, caller, level, message, logger.get().getPropertyList(), cause);
    for (LoggerConfig each : path(logger)) {
      if (each.isFiltered(event) || isFilteredByReference(each, event)) {
        return;
      }
    }
    if (appender.isStarted() && !appender.isFiltered(event)) {
      appender.append(event);
    }
  }

  private boolean isFilteredByReference(LoggerConfig logger, LogEvent event) {
    for (AppenderRef each : logger.getAppenderRefs()) {
      if (each.getRef().equals(appender.getName())) {
        return !passes(each, event.getLevel()) || each.getFilter() != null && each.getFilter().filter(event) == Result.DENY;
      }
    }
    return false;
  }
}
