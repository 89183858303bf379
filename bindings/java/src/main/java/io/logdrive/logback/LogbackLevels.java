package io.logdrive.logback;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.filter.ThresholdFilter;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.LoggingEvent;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.filter.Filter;
import ch.qos.logback.core.spi.FilterReply;
import io.logdrive.internal.FrameworkLevels;
import io.logdrive.internal.Outlet;
import io.logdrive.internal.SavedLevels;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;

/** The levels of a Logback context. Later loggers inherit them, or follow at the next poll. */
final class LogbackLevels extends FrameworkLevels {
  private final Appender<ILoggingEvent> appender;
  private final CaptureFilter filter;

  LogbackLevels(LoggerContext context, Appender<ILoggingEvent> appender, Outlet outlet) {
    super(() -> context);
    this.appender = appender;
    filter = new CaptureFilter(context, appender, outlet);
  }

  @Override
  protected Loggers loggers(Object context) {
    SavedLevels<Logger, Level> saved = new SavedLevels<>(Logger::getLevel, Logger::setLevel);
    return (rules, mayRaise) -> {
      Map<String, Logger> loggers = rules.isEmpty() ? Collections.emptyMap() : existing(context);
      Map<String, Level> levels = new HashMap<>();
      loggers.forEach(
          (name, logger) -> {
            Level own = saved.own(name, logger);
            boolean isNamed = rules.containsKey(name);
            String rule = isNamed || own != null && own != Level.OFF ? nearestRule(name, rules) : null;
            if (rule != null && (isNamed && mayRaise || !level(rule).isGreaterOrEqual(saved.inherited(name, loggers)))) {
              levels.put(name, level(rule));
            }
          });
      saved.replace(levels, loggers::get);
    };
  }

  private static Map<String, Logger> existing(Object context) {
    Map<String, Logger> loggers = new HashMap<>();
    for (Logger logger : ((LoggerContext) context).getLoggerList()) {
      loggers.put(logger.getName().equals(Logger.ROOT_LOGGER_NAME) ? ROOT : logger.getName(), logger);
    }
    return loggers;
  }

  /** Logback has no FATAL. */
  private static Level level(String name) {
    return Level.toLevel(name, Level.OFF);
  }

  @Override
  protected Collection<String> loggerNames(Object context) {
    return existing(context).keySet();
  }

  @Override
  protected String obstacle(Object context, String level) {
    LoggingEvent probe = new LoggingEvent();
    probe.setLevel(level(level));
    for (Filter<ILoggingEvent> each : appender.getCopyOfAttachedFiltersList()) {
      if (each.getClass() == ThresholdFilter.class && each.decide(probe) == FilterReply.DENY) {
        return "the ThresholdFilter of its appender '" + appender.getName() + "' hides it; set the level on the logger instead";
      }
    }
    return null;
  }

  @Override
  protected boolean reachesLogdrive(Object context, String name) {
    return CaptureFilter.reaches((LoggerContext) context, name, each -> each instanceof LogdriveAppenderBase);
  }

  @Override
  protected boolean canCapture() {
    return true;
  }

  @Override
  protected boolean missesCalls(Object context, String level) {
    for (Logger logger : ((LoggerContext) context).getLoggerList()) {
      if (level(level).isGreaterOrEqual(logger.getEffectiveLevel()) || CaptureFilter.has(logger, each -> each == appender)) {
        return false;
      }
    }
    return true;
  }

  @Override
  protected void capture(Object context, String level) {
    filter.captureFrom(level(level));
  }
}
