package io.logdrive.log4j2;

import io.logdrive.internal.FrameworkLevels;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.Filter;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.appender.AsyncAppender;
import org.apache.logging.log4j.core.config.AppenderRef;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.LoggerConfig;
import org.apache.logging.log4j.core.filter.ThresholdFilter;

/** The levels of a Log4j configuration. */
final class Log4jLevels extends FrameworkLevels {
  private final LogdriveAppender appender;
  /** Null until there is a recorder to feed. */
  private CaptureFilter filter;

  private boolean isStarting;

  /** An appender that was built in code may have no configuration. */
  Log4jLevels(Configuration own, LogdriveAppender appender) {
    super(() -> own == null ? LoggerContext.getContext(false).getConfiguration() : own);
    this.appender = appender;
  }

  @Override
  protected Loggers loggers(Object context) {
    return new TemporaryLevels((Configuration) context);
  }

  @Override
  protected Collection<String> loggerNames(Object context) {
    Configuration configuration = (Configuration) context;
    List<String> names = new ArrayList<>(configuration.getLoggers().keySet());
    LoggerContext owner = Contexts.of(configuration);
    if (owner != null) {
      owner.getLoggers().forEach(logger -> names.add(logger.getName()));
    }
    return names;
  }

  @Override
  protected String obstacle(Object context, String name) {
    Level level = Level.valueOf(name);
    if (hides(appender.getFilter(), level)) {
      return "the ThresholdFilter of its appender '" + appender.getName() + "' hides it; set the level on the logger instead";
    }

    boolean isHidden = false;
    for (LoggerConfig logger : ((Configuration) context).getLoggers().values()) {
      for (AppenderRef each : logger.getAppenderRefs()) {
        if (each.getRef().equals(appender.getName())) {
          if (Dispatch.passes(each, level) && !hides(each.getFilter(), level)) {
            return null;
          }
          isHidden = true;
        }
      }
    }
    return isHidden ? "the level of the AppenderRef '" + appender.getName() + "' hides it; set the level on the logger instead" : null;
  }

  private static boolean hides(Filter filter, Level level) {
    boolean isThreshold = filter instanceof ThresholdFilter && filter.getOnMismatch() == Filter.Result.DENY;
    return isThreshold && !level.isMoreSpecificThan(((ThresholdFilter) filter).getLevel());
  }

  @Override
  protected boolean reachesLogdrive(Object context, String name) {
    LoggerConfig start = ((Configuration) context).getLoggerConfig(name);
    for (LoggerConfig each = start; each != null; each = each.isAdditive() ? each.getParent() : null) {
      if (each.getAppenders().values().stream().anyMatch(it -> it instanceof LogdriveAppender || it instanceof AsyncAppender)) {
        return true;
      }
    }
    return false;
  }

  @Override
  protected boolean isUnused(Object context) {
    Configuration configuration = (Configuration) context;
    boolean isDeclared = configuration.getAppenders().containsValue(appender);
    return isDeclared && !new Dispatch(configuration, appender).isReferenced() && !new Log4jRouting(configuration).hasOpaqueRoute();
  }

  @Override
  protected boolean enables(Object context, String name) {
    return new Dispatch((Configuration) context, appender).enables(Level.valueOf(name));
  }

  @Override
  protected String capture(Object context, String name) {
    if (filter == null && !name.equals(OFF)) {
      filter = new CaptureFilter((Configuration) context, appender);
    }
    // Code may attach the appender after it has started it.
    boolean mayBeAttached = isStarting && ((Configuration) context).isStarted();
    return filter == null ? null : filter.captureFrom(Level.valueOf(name), mayBeAttached);
  }

  /** Log4j starts the appenders of a file last. */
  @Override
  protected void whenConfigured(Runnable task) {
    isStarting = true;
    task.run();
    isStarting = false;
  }

  @Override
  protected Object reloadable(Object context) {
    LoggerContext owner = ((Configuration) context).getLoggerContext();
    return owner == null ? context : owner;
  }

  /** Both {@code addFilter} and {@code removeAppender} lock the configuration. */
  @Override
  protected Object outerLock(Object context) {
    return context;
  }
}
