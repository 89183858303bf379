package io.logdrive.logback;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.LoggingEvent;
import ch.qos.logback.classic.turbo.TurboFilter;
import ch.qos.logback.core.spi.FilterReply;
import io.logdrive.internal.Scalars;
import io.logdrive.internal.Texts;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import org.slf4j.Marker;
import org.slf4j.helpers.BasicMarker;
import org.slf4j.helpers.BasicMarkerFactory;

/**
 * Copies the calls that are below their logger's level, for the flight recorder. It is the last turbo
 * filter and decides nothing, so other appenders and {@code isDebugEnabled} are unchanged.
 */
final class CaptureFilter extends TurboFilter {
  private static final BasicMarkerFactory MARKERS = new BasicMarkerFactory();

  private final List<TurboFilter> filters;
  private final Dispatch dispatch;
  private final Consumer<LoggingEvent> recorder;
  private final AtomicReference<Runnable> firstCallTask = new AtomicReference<>();
  private volatile Level lowest = Level.OFF;

  CaptureFilter(LoggerContext owner, Dispatch dispatch, Consumer<LoggingEvent> recorder) {
    filters = owner.getTurboFilterList();
    this.dispatch = dispatch;
    this.recorder = recorder;
  }

  /** Runs {@code task} before Logback checks the level of its next call, unless {@link #captureFrom} comes first. */
  void runAtFirstCall(Runnable task) {
    firstCallTask.set(task);
    start();
    filters.add(this);
  }

  void captureFrom(Level level) {
    firstCallTask.set(null);
    lowest = level;
    if (level == Level.OFF) {
      filters.remove(this);
    } else if (!isLast()) {
      filters.remove(this);
      start();
      filters.add(this);
    }
  }

  private boolean isLast() {
    boolean isLast = false;
    for (TurboFilter filter : filters) {
      // By name, because another application may have its own copy of this class.
      isLast = filter == this || isLast && filter.getClass().getName().equals(CaptureFilter.class.getName());
    }
    return isLast;
  }

  @Override
  public FilterReply decide(Marker marker, Logger logger, Level level, String format, Object[] arguments, Throwable thrown) {
    try {
      Runnable task = firstCallTask.get() == null ? null : firstCallTask.getAndSet(null);
      // A later filter may deny the call. The task moves this one behind it.
      boolean wasLast = task == null || isLast();
      if (task != null) {
        task.run();
      }

      // `isDebugEnabled` passes no format.
      boolean isWanted = format != null && level != null && level.isGreaterOrEqual(lowest);
      boolean isHidden = isWanted && !level.isGreaterOrEqual(logger.getEffectiveLevel());
      if (isHidden && wasLast && isLast() && dispatch.isRecorded(logger, level)) {
        LoggingEvent event = new LoggingEvent(Logger.FQCN, logger, level, format, Scalars.ofThrown(thrown), Scalars.ofArguments(arguments));
        addMarker(event, marker);
        recorder.accept(event);
      }
    } catch (Throwable defect) {
      // Without logdrive, the call would have done nothing.
      Texts.rethrowIfFatal(defect);
    }
    return FilterReply.NEUTRAL;
  }

  /** The marker's class and its references may be the application's. */
  private static void addMarker(LoggingEvent event, Marker marker) throws ReflectiveOperationException {
    if (marker != null) {
      String name = marker.getClass() == BasicMarker.class ? marker.getName() : (String) Scalars.of(marker);
      String method = LogdriveAppender.IS_BEFORE_1_3 ? "setMarker" : "addMarker";
      LoggingEvent.class.getMethod(method, Marker.class).invoke(event, MARKERS.getDetachedMarker(name));
    }
  }
}
