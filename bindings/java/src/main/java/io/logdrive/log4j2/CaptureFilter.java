package io.logdrive.log4j2;

import io.logdrive.internal.Scalars;
import io.logdrive.internal.Texts;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.Marker;
import org.apache.logging.log4j.MarkerManager;
import org.apache.logging.log4j.core.Filter;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.LoggerConfig;
import org.apache.logging.log4j.core.filter.AbstractFilter;
import org.apache.logging.log4j.core.filter.CompositeFilter;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.message.Message;
import org.apache.logging.log4j.message.ParameterizedMessage;
import org.apache.logging.log4j.message.SimpleMessage;
import org.apache.logging.log4j.spi.AbstractLogger;
import org.apache.logging.log4j.util.MessageSupplier;
import org.apache.logging.log4j.util.SortedArrayStringMap;
import org.apache.logging.log4j.util.StringMap;
import org.apache.logging.log4j.util.Supplier;

/**
 * Copies the calls that are below their logger's level, for the flight recorder. It is the last
 * context-wide filter and decides nothing, so other appenders and {@code isDebugEnabled} are unchanged.
 *
 * <p>Log4j shows a disabled call to nothing else. But with any such filter, {@code atDebug()} returns a
 * builder that runs its suppliers before it checks the level. So this one is present only while it can
 * record something, and the application is warned.
 */
final class CaptureFilter extends AbstractFilter {
  private static final String LIVE_BUILDERS =
      "logdrive has added a context-wide filter to Log4j, so disabled builder calls such as atDebug().log(...) run their suppliers";

  private final Configuration configuration;
  private final LogdriveAppender appender;
  private final Dispatch dispatch;
  /** Why the layout must not run, or null. */
  private final String foreignCode;

  private volatile Level lowest = Level.OFF;
  /** Results of {@link Dispatch#holder}, which allocates. Replaced at each poll. */
  private volatile Map<LoggerConfig, Optional<LoggerConfig>> holders = new ConcurrentHashMap<>();
  /** The clause for the first logger that a call has shown to be unrecordable. */
  private volatile String skipped;

  CaptureFilter(Configuration configuration, LogdriveAppender appender) {
    this.configuration = configuration;
    this.appender = appender;
    dispatch = new Dispatch(configuration, appender);
    foreignCode = Plugins.foreignCode(appender.getLayout(), configuration);
  }

  /**
   * Returns a clause that says what is missed or changed, or null.
   *
   * @param mayBeAttached whether more loggers may get the appender before the next poll
   */
  String captureFrom(Level level, boolean mayBeAttached) {
    holders = new ConcurrentHashMap<>();
    if (level == Level.OFF || foreignCode != null) {
      install(Level.OFF);
      return level == Level.OFF ? null : unrecordedAppender(foreignCode);
    }

    boolean isUseful = false;
    String missed = null;
    for (LoggerConfig logger : dispatch.loggers()) {
      LoggerConfig holder = dispatch.holder(logger);
      String obstacle = holder == null ? null : dispatch.obstacle(logger, holder, level);
      isUseful |= holder != null && obstacle == null;
      if (missed == null && obstacle != null) {
        missed = unrecordedLogger(logger.toString(), obstacle);
      } else if (missed == null && holder == null && dispatch.reaches(logger)) {
        missed = unrecordedAppender("which is behind another");
      }
    }

    boolean mayBecomeUseful = mayBeAttached && missed == null;
    install(isUseful || mayBecomeUseful ? level : Level.OFF);

    if (!isUseful) {
      return missed == null ? unrecordedAppender("which is behind another") : missed;
    }
    if (missed == null) {
      missed = skipped;
    }
    if (!enablesBuilders()) {
      return missed;
    }
    return missed == null ? LIVE_BUILDERS : missed + "; and " + LIVE_BUILDERS;
  }

  private String unrecordedAppender(String obstacle) {
    return "it does not record disabled calls for the appender '" + appender.getName() + "', " + obstacle;
  }

  private static String unrecordedLogger(String name, String obstacle) {
    return "it does not record the logger `" + name + "`, " + obstacle;
  }

  /** Returns whether builders would be inactive without logdrive, and are not with it. Before 2.20, they always are. */
  private boolean enablesBuilders() {
    try {
      return filters()[0] instanceof CaptureFilter && Logger.class.getMethod("atLevel", Level.class).getDeclaringClass() == Logger.class;
    } catch (NoSuchMethodException noBuilders) {
      return false;
    }
  }

  private void install(Level level) {
    lowest = level;
    if (level == Level.OFF) {
      configuration.removeFilter(this);
    } else if (!isLast()) {
      configuration.removeFilter(this);
      configuration.addFilter(this);
    }
  }

  private Filter[] filters() {
    Filter filter = configuration.getFilter();
    return filter instanceof CompositeFilter ? ((CompositeFilter) filter).getFiltersArray() : new Filter[] {filter};
  }

  /** Returns whether only filters of this class follow. */
  private boolean isLast() {
    boolean isLast = false;
    for (Filter each : filters()) {
      isLast = each == this || isLast && each instanceof CaptureFilter;
    }
    return isLast;
  }

  @Override
  public Result filter(Logger logger, Level level, Marker marker, Message message, Throwable thrown) {
    if (message != null && message.getClass() == ParameterizedMessage.class && isRecorded(logger, level)) {
      Throwable cause = thrown == null ? message.getThrowable() : thrown;
      record(logger, level, marker, Messages.template(message), message.getParameters(), cause);
      return Result.NEUTRAL;
    }
    return filter(logger, level, marker, (Object) message, thrown);
  }

  @Override
  @SuppressWarnings("deprecation")
  public Result filter(Logger logger, Level level, Marker marker, Object message, Throwable thrown) {
    if (message != null && isRecorded(logger, level) && !(message instanceof Supplier || message instanceof MessageSupplier)) {
      record(logger, level, marker, Scalars.of(message).toString(), null, thrown);
    }
    return Result.NEUTRAL;
  }

  @Override
  public Result filter(Logger logger, Level level, Marker marker, String format, Object... parameters) {
    // `isDebugEnabled` passes no format, and a call with suppliers no parameters.
    boolean hasParameters = parameters != null && parameters.length > 0;
    if (format != null && isRecorded(logger, level) && (hasParameters || !format.contains("{}"))) {
      record(logger, level, marker, format, hasParameters ? parameters : null, null);
    }
    return Result.NEUTRAL;
  }

  private boolean isRecorded(Logger logger, Level level) {
    if (logger == null || level == null) {
      return false;
    }
    boolean isHidden = level.isMoreSpecificThan(lowest) && !level.isMoreSpecificThan(logger.getLevel());
    if (!isHidden) {
      return false;
    }

    LoggerConfig start = logger.get();
    // A logger that the application has set above INFO is meant to be quiet.
    boolean isQuiet = logger.getLevel().isMoreSpecificThan(start.getParent() == null ? Level.OFF : Level.WARN);
    LoggerConfig holder = isQuiet ? null : holderOf(start);
    if (holder == null || !isLast() || !appender.isStarted()) {
      return false;
    }

    String obstacle = Dispatch.obstacle(logger);
    if (obstacle != null && skipped == null) {
      skipped = unrecordedLogger(logger.getName(), obstacle);
    }
    return obstacle == null && dispatch.obstacle(start, holder, level) == null;
  }

  private LoggerConfig holderOf(LoggerConfig start) {
    if (!Plugins.isStock(start.getClass())) {
      return null;
    }

    Optional<LoggerConfig> holder = holders.get(start);
    if (holder == null) {
      holder = holders.computeIfAbsent(start, absent -> Optional.ofNullable(dispatch.holder(start)));
    }
    return holder.orElse(null);
  }

  private void record(Logger logger, Level level, Marker marker, String format, Object[] parameters, Throwable thrown) {
    try {
      Message message = parameters == null ? new SimpleMessage(format) : new ParameterizedMessage(format, Scalars.ofArguments(parameters));
      Throwable cause = thrown == null ? message.getThrowable() : Scalars.ofThrown(thrown);
      String caller = AbstractLogger.class.getName();
      Log4jLogEvent event = new Log4jLogEvent(logger.getName(), copy(marker), caller, level, message, logger.get().getPropertyList(), cause);
      appender.log(withScalarContext(event), true);
    } catch (Throwable defect) {
      // Without logdrive, the call would have done nothing.
      Texts.rethrowIfFatal(defect);
    }
  }

  /** The marker's class and its parents may be the application's. */
  private static Marker copy(Marker marker) {
    if (marker == null) {
      return null;
    }
    return new MarkerManager.Log4jMarker(marker instanceof MarkerManager.Log4jMarker ? marker.getName() : (String) Scalars.of(marker));
  }

  /** Some thread context maps hold any objects. */
  private static Log4jLogEvent withScalarContext(Log4jLogEvent event) {
    boolean[] hasObjects = {false};
    event.getContextData().forEach((key, value) -> hasObjects[0] |= Scalars.of(value) != value);
    if (!hasObjects[0]) {
      return event;
    }

    StringMap scalars = new SortedArrayStringMap();
    event.getContextData().forEach((key, value) -> scalars.putValue(key, Scalars.of(value)));
    return event.asBuilder().setContextData(scalars).build();
  }
}
