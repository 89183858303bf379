package io.logdrive.logback;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.OutputStreamAppender;
import ch.qos.logback.core.encoder.Encoder;
import ch.qos.logback.core.filter.Filter;
import ch.qos.logback.core.sift.SiftingAppenderBase;
import ch.qos.logback.core.spi.AppenderAttachable;
import ch.qos.logback.core.spi.FilterReply;
import io.logdrive.Severity;
import io.logdrive.internal.Connection;
import io.logdrive.internal.LoggerRoutes;
import io.logdrive.internal.Route;
import io.logdrive.internal.Routing;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.regex.Pattern;

/** The routes of a Logback context, as they were at one time. It serves the Spring Boot integration, and is not API. */
public final class LogbackRouting extends Routing {
  /** The wrappers that only queue an event or add to it. */
  private static final Pattern PLAIN_WRAPPER = Pattern.compile("(ch\\.qos\\.logback|net\\.logstash|io\\.opentelemetry)\\..*");
  /** The methods that get an event between an appender's filters and its encoder. */
  private static final List<String> WRITING_METHODS = Arrays.asList("append", "subAppend", "writeOut");

  private final LoggerContext context;
  private final List<LoggerRoutes> loggers = new ArrayList<>();
  private final Map<String, OutputStreamAppender<ILoggingEvent>> followable = new TreeMap<>();

  /** Reads the context's configuration. */
  public LogbackRouting(LoggerContext context) {
    this.context = context;
    for (Logger logger : context.getLoggerList()) {
      if (logger.getLevel() != null || !logger.isAdditive() || logger.iteratorForAppenders().hasNext()) {
        loggers.add(read(logger));
      }
    }
  }

  @Override
  public List<LoggerRoutes> loggers() {
    return loggers;
  }

  @Override
  public Set<String> followable() {
    return followable.keySet();
  }

  /** Returns the followable appender of this name, or null. If several have it, the last that was found counts. */
  OutputStreamAppender<ILoggingEvent> appender(String name) {
    return followable.get(name);
  }

  /** Starts {@code follower} with the encoder of a followable appender, and passes it that appender's events. */
  public Connection follow(String name, LogdriveAppender follower) {
    OutputStreamAppender<ILoggingEvent> followed = appender(name);
    follower.setEncoder(followed.getEncoder());
    follower.start();

    FollowingFilter filter = new FollowingFilter(context, followed, follower);
    filter.install();
    return filter;
  }

  private LoggerRoutes read(Logger logger) {
    LoggerRoutes found = new LoggerRoutes(logger.getName());
    for (Severity severity : Severity.values()) {
      if (severity != Severity.FATAL && level(severity).isGreaterOrEqual(logger.getEffectiveLevel())) {
        found.enabled.add(severity);
      }
    }

    for (Logger each : Dispatch.findAncestry(context, logger.getName())) {
      addRoutes(each, new Route(), found.routes);
      if (!each.isAdditive() && !each.getName().equals(Logger.ROOT_LOGGER_NAME)) {
        found.nonAdditive = each.getName();
        break;
      }
    }
    return found;
  }

  @SuppressWarnings("unchecked")
  private void addRoutes(AppenderAttachable<ILoggingEvent> parent, Route start, List<Route> routes) {
    for (Iterator<Appender<ILoggingEvent>> all = parent.iteratorForAppenders(); all.hasNext(); ) {
      Appender<ILoggingEvent> appender = all.next();
      referenced.add(appender);

      Route route = start.to(appender.getName());
      route.severities.removeIf(severity -> isDenied(appender, severity, route));

      String type = appender.getClass().getName();
      boolean isWrapper = appender instanceof AppenderAttachable;
      if (isWrapper && !PLAIN_WRAPPER.matcher(type).matches() || appender instanceof SiftingAppenderBase) {
        route.masking = () -> "whose events pass " + type;
      }

      if (isWrapper) {
        addRoutes((AppenderAttachable<ILoggingEvent>) appender, route, routes);
      } else if (!(appender instanceof LogdriveAppenderBase)) {
        readEncoder(appender, route);
        routes.add(route);
      }
    }
  }

  /** Asks the appender's filters up to the first that reads more than the level, which it notes in the route. */
  private static boolean isDenied(Appender<ILoggingEvent> appender, Severity severity, Route route) {
    List<Filter<ILoggingEvent>> filters = appender.getCopyOfAttachedFiltersList();
    // An application's own appender may not support filters.
    if (filters == null) {
      return false;
    }

    for (Filter<ILoggingEvent> filter : filters) {
      if (!Dispatch.readsOnlyLevel(filter)) {
        route.filter = filter.getClass().getName();
        return false;
      }

      FilterReply reply = Dispatch.decide(filter, level(severity));
      if (reply != FilterReply.NEUTRAL) {
        return reply == FilterReply.DENY;
      }
    }
    return false;
  }

  private void readEncoder(Appender<ILoggingEvent> appender, Route route) {
    OutputStreamAppender<ILoggingEvent> writer = appender instanceof OutputStreamAppender ? (OutputStreamAppender<ILoggingEvent>) appender : null;
    route.isOpaque = writer == null || writer.getEncoder() == null;
    if (route.isOpaque) {
      return;
    }

    // A follower gets the event before such code can mask it.
    if (overridesWriting(writer.getClass())) {
      route.masking = () -> "whose events pass " + writer.getClass().getName();
      return;
    }

    followable.put(route.appender(), writer);
    if (route.masking.get() == null) {
      route.masking = () -> masking(writer.getEncoder());
    }
  }

  private static boolean overridesWriting(Class<?> type) {
    if (type == OutputStreamAppender.class || type.getName().startsWith("ch.qos.logback.")) {
      return false;
    }

    try {
      boolean overrides = Arrays.stream(type.getDeclaredMethods()).anyMatch(method -> WRITING_METHODS.contains(method.getName()));
      return overrides || overridesWriting(type.getSuperclass());
    } catch (LinkageError optionalDependencyIsMissing) {
      return true;
    }
  }

  private static String masking(Encoder<ILoggingEvent> encoder) {
    Converters converters = new Converters(encoder);
    boolean isForeign = converters.foreignCode != null && !converters.foreignCode.equals(Converters.INACCESSIBLE);
    return isForeign ? converters.foreignCode : maskingConverter(converters.pattern());
  }

  /** Logback has no FATAL. */
  private static Level level(Severity severity) {
    return Level.toLevel(severity.name(), Level.ERROR);
  }
}
