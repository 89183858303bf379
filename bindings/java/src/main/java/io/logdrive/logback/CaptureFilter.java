package io.logdrive.logback;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.LoggingEvent;
import ch.qos.logback.classic.turbo.TurboFilter;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.AsyncAppenderBase;
import ch.qos.logback.core.spi.AppenderAttachable;
import ch.qos.logback.core.spi.FilterReply;
import io.logdrive.internal.FrameworkLevels;
import io.logdrive.internal.Outlet;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Predicate;
import org.slf4j.Marker;

/**
 * Passes the calls that are below their logger's level to one appender, for the flight recorder. It is
 * the last turbo filter and decides nothing, so other appenders and {@code isDebugEnabled} are unchanged.
 */
final class CaptureFilter extends TurboFilter {
  private final LoggerContext owner;
  private final Appender<ILoggingEvent> appender;
  private final Outlet outlet;
  private volatile Level lowest = Level.OFF;
  /** Replaced at each poll, which picks up the application's changes. */
  private volatile Map<Logger, Boolean> isCaptured = new ConcurrentHashMap<>();

  CaptureFilter(LoggerContext owner, Appender<ILoggingEvent> appender, Outlet outlet) {
    this.owner = owner;
    this.appender = appender;
    this.outlet = outlet;
  }

  void captureFrom(Level level) {
    lowest = level;
    isCaptured = new ConcurrentHashMap<>();
    List<TurboFilter> filters = owner.getTurboFilterList();
    if (level == Level.OFF) {
      filters.remove(this);
    } else if (!isLast(filters)) {
      filters.remove(this);
      start();
      filters.add(this);
    }
  }

  private boolean isLast(List<TurboFilter> filters) {
    boolean isLast = false;
    for (TurboFilter filter : filters) {
      // By name, because another application may have its own copy of this class.
      isLast = filter == this || isLast && filter.getClass().getName().equals(CaptureFilter.class.getName());
    }
    return isLast;
  }

  @Override
  public FilterReply decide(Marker marker, Logger logger, Level level, String format, Object[] arguments, Throwable thrown) {
    // `isDebugEnabled` passes no format.
    boolean isHidden = format != null && level != null && level.isGreaterOrEqual(lowest) && !level.isGreaterOrEqual(logger.getEffectiveLevel());
    if (isHidden && isCaptured(logger)) {
      outlet.capture(() -> append(marker, new LoggingEvent(Logger.FQCN, logger, level, format, thrown, arguments)));
    }
    return FilterReply.NEUTRAL;
  }

  private void append(Marker marker, LoggingEvent event) {
    if (marker != null) {
      try {
        // Logback 1.3 renamed the method.
        String name = LogdriveAppenderBase.hasMethod(LoggingEvent.class, "getMarkerList") ? "addMarker" : "setMarker";
        LoggingEvent.class.getMethod(name, Marker.class).invoke(event, marker);
      } catch (ReflectiveOperationException unknownVersion) {
        // A filter may need the marker to reject the event.
        return;
      }
    }
    appender.doAppend(event);
  }

  private boolean isCaptured(Logger logger) {
    Boolean known = isCaptured.get(logger);
    return known != null ? known : isCaptured.computeIfAbsent(logger, this::reachesAppender);
  }

  private boolean reachesAppender(Logger start) {
    return !isQuiet(start) && reaches(owner, start.getName(), each -> each == appender);
  }

  /** A logger that the application has set above INFO is meant to be quiet. */
  private boolean isQuiet(Logger start) {
    for (Logger logger : ancestry(owner, start.getName())) {
      Level level = logger.getLevel();
      if (level != null) {
        return level.isGreaterOrEqual(logger.getName().equals(Logger.ROOT_LOGGER_NAME) ? Level.OFF : Level.WARN);
      }
    }
    return false;
  }

  /** Returns whether a logger's events go to a wanted appender. */
  static boolean reaches(LoggerContext context, String name, Predicate<Appender<?>> isWanted) {
    for (Logger logger : ancestry(context, name)) {
      if (has(logger, isWanted)) {
        return true;
      }
      if (!logger.isAdditive()) {
        return false;
      }
    }
    return false;
  }

  /** It looks into an {@code AsyncAppender}, unless that has filters. */
  static boolean has(AppenderAttachable<?> parent, Predicate<Appender<?>> isWanted) {
    for (Iterator<? extends Appender<?>> all = parent.iteratorForAppenders(); all.hasNext(); ) {
      Appender<?> each = all.next();
      boolean isOpen = each instanceof AsyncAppenderBase && each.getCopyOfAttachedFiltersList().isEmpty();
      if (isWanted.test(each) || isOpen && has((AsyncAppenderBase<?>) each, isWanted)) {
        return true;
      }
    }
    return false;
  }

  /** Returns the existing loggers from this name up to the root. */
  private static List<Logger> ancestry(LoggerContext context, String start) {
    List<Logger> loggers = new ArrayList<>();
    for (String name = start; !name.equals(FrameworkLevels.ROOT); name = FrameworkLevels.parent(name)) {
      Logger logger = context.exists(name);
      if (logger != null) {
        loggers.add(logger);
      }
    }
    loggers.add(context.getLogger(Logger.ROOT_LOGGER_NAME));
    return loggers;
  }
}
