package io.logdrive.log4j2;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.function.Predicate;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.Appender;
import org.apache.logging.log4j.core.Filter;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.appender.AsyncAppender;
import org.apache.logging.log4j.core.config.AppenderRef;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.LoggerConfig;
import org.apache.logging.log4j.core.filter.CompositeFilter;
import org.apache.logging.log4j.core.filter.LevelRangeFilter;
import org.apache.logging.log4j.core.filter.ThresholdFilter;
import org.apache.logging.log4j.message.ParameterizedMessageFactory;
import org.apache.logging.log4j.message.ParameterizedNoReferenceMessageFactory;
import org.apache.logging.log4j.message.ReusableMessageFactory;

/** Tells what lies between the loggers of a configuration and one appender, without running any of it. */
final class Dispatch {
  /** Those that format as {@code ParameterizedMessage} does. */
  private static final List<Class<?>> MESSAGE_FACTORIES =
      Arrays.asList(ParameterizedMessageFactory.class, ReusableMessageFactory.class, ParameterizedNoReferenceMessageFactory.class);

  private final Configuration configuration;
  private final LogdriveAppender appender;

  Dispatch(Configuration configuration, LogdriveAppender appender) {
    this.configuration = configuration;
    this.appender = appender;
  }

  static boolean passes(AppenderRef reference, Level level) {
    return reference.getLevel() == null || level.isMoreSpecificThan(reference.getLevel());
  }

  List<LoggerConfig> loggers() {
    List<LoggerConfig> loggers = new ArrayList<>(configuration.getLoggers().values());
    loggers.add(0, configuration.getRootLogger());
    return loggers;
  }

  /** Returns whether the level is enabled on a logger whose events may reach the appender. */
  boolean enables(Level level) {
    // Not every wrapper shows its appenders.
    boolean isHidden = !isReferenced();
    Predicate<LoggerConfig> mayReach = logger -> isHidden || reaches(logger);
    LoggerContext context = Contexts.of(configuration);
    boolean isCurrent = context != null && context.getConfiguration() == configuration;
    return loggers().stream().anyMatch(it -> level.isMoreSpecificThan(it.getLevel()) && mayReach.test(it))
        || isCurrent && context.getLoggers().stream().anyMatch(it -> level.isMoreSpecificThan(it.getLevel()) && mayReach.test(it.get()));
  }

  /** Returns whether any logger has the appender, directly or through a queue. */
  boolean isReferenced() {
    return loggers().stream().anyMatch(this::reaches);
  }

  /** Returns whether a logger's events go to the appender, directly or through a queue. */
  boolean reaches(LoggerConfig start) {
    return find(start, each -> each == appender || isQueue(each)) != null;
  }

  private boolean isQueue(Appender other) {
    return other instanceof AsyncAppender && Arrays.asList(((AsyncAppender) other).getAppenderRefStrings()).contains(appender.getName());
  }

  /** Returns the first configuration on a logger's way that has the appender itself, or null. */
  LoggerConfig holder(LoggerConfig start) {
    return find(start, each -> each == appender);
  }

  private static LoggerConfig find(LoggerConfig start, Predicate<Appender> isWanted) {
    for (LoggerConfig each = start; each != null; each = each.isAdditive() ? each.getParent() : null) {
      if (each.getAppenders().values().stream().anyMatch(isWanted)) {
        return each;
      }
    }
    return null;
  }

  /** Describes what could mask a logger's message before it becomes an event, or returns null. */
  static String obstacle(Logger logger) {
    if (!Plugins.isStock(logger.getClass())) {
      return "whose class is " + logger.getClass().getName();
    }
    Class<?> factory = logger.getMessageFactory().getClass();
    return MESSAGE_FACTORIES.contains(factory) ? null : "which has the message factory " + factory.getName();
  }

  /** Describes what could mask or drop an event from {@code start} to the appender of {@code holder}, or returns null. */
  String obstacle(LoggerConfig start, LoggerConfig holder, Level level) {
    if (start.isPropertiesRequireLookup()) {
      return "whose properties have lookups";
    }
    if (!Plugins.isStock(start.getLogEventFactory().getClass())) {
      return "which has the event factory " + start.getLogEventFactory().getClass().getName();
    }

    for (LoggerConfig each = start; each != holder.getParent(); each = each.getParent()) {
      if (!Plugins.isStock(each.getClass())) {
        return "whose events pass " + each.getClass().getName();
      }
      if (mayDeny(each.getFilter(), level)) {
        return passing(each.getFilter());
      }
    }

    for (AppenderRef each : holder.getAppenderRefs()) {
      if (each.getRef().equals(appender.getName()) && (!passes(each, level) || mayDeny(each.getFilter(), level))) {
        return "whose AppenderRef '" + appender.getName() + "' has a level or a filter";
      }
    }
    return mayDeny(appender.getFilter(), level) ? passing(appender.getFilter()) : null;
  }

  private static String passing(Filter filter) {
    return "whose events pass " + filter.getClass().getName();
  }

  /** Only the filters that have no state and read nothing but the level are asked. */
  private static boolean mayDeny(Filter filter, Level level) {
    if (filter instanceof CompositeFilter) {
      return Arrays.stream(((CompositeFilter) filter).getFiltersArray()).anyMatch(each -> mayDeny(each, level));
    }
    return readsOnlyLevel(filter) ? decide(filter, level) == Filter.Result.DENY : filter != null;
  }

  static boolean readsOnlyLevel(Filter filter) {
    return filter instanceof ThresholdFilter || filter instanceof LevelRangeFilter;
  }

  static Filter.Result decide(Filter filter, Level level) {
    return filter.filter(null, level, null, (Object) null, null);
  }
}
