package io.logdrive.internal;

import io.logdrive.Attributes;
import io.logdrive.Client;
import io.logdrive.Composition;
import io.logdrive.RawValues;
import io.logdrive.internal.Shapes.Shape;

/**
 * The trace and span IDs that a record needs as attributes of their own. Reusable. Not API.
 *
 * <p>IDs from the MDC keep their names, so that {@code redact} treats them as it does without a formatter.
 */
public final class TraceIds {
  /** The names that the core recognizes. The first of each is for the IDs of the current span. */
  private static final String[] TRACE_NAMES = {"trace_id", "traceId", "trace.id", "otelTraceID"};

  private static final String[] SPAN_NAMES = {"span_id", "spanId", "span.id", "otelSpanID"};
  /** Tells a step for an ID from one for a context entry of the same name. */
  private static final int STEP = 2;

  private final Id trace = new Id();
  private final Id span = new Id();

  /**
   * Reads the context of one framework's events.
   *
   * @param <E> the event type
   */
  public interface Source<E> {
    /** Returns the value of an entry in the event's MDC, or null. */
    Object contextValue(E event, String name);

    /** Returns whether the event was logged by this thread, rather than passed on by a queue. */
    boolean isOfCurrentThread(E event);
  }

  /** One attribute. Its name is null while it is absent. */
  private static final class Id {
    String name;
    String value;

    <E> void find(String[] names, Source<E> source, E event) {
      for (String each : names) {
        Object found = source.contextValue(event, each);
        if (found != null) {
          name = each;
          value = Texts.of(found);
          return;
        }
      }
    }
  }

  TraceIds() {}

  /**
   * Finds the IDs that the record would otherwise lack. Unless the format is typed, a formatter's output is
   * sent alone, and so is a line in a file or stream.
   *
   * @param hasFormatter whether the MDC is left out of the record's attributes
   */
  public <E> void read(Client client, Source<E> source, E event, boolean hasFormatter) {
    boolean isText = hasFormatter || client.writesLines();
    if (isText && !client.sendsTypes()) {
      return;
    }

    if (hasFormatter) {
      trace.find(TRACE_NAMES, source, event);
      if (trace.name != null) {
        span.find(SPAN_NAMES, source, event);
        return;
      }
    }

    CurrentSpan.read(this);
    if (trace.name == null) {
      return;
    }

    if (!source.isOfCurrentThread(event) || has(TRACE_NAMES, source, event)) {
      clear();
    } else if (!hasFormatter && has(SPAN_NAMES, source, event)) {
      span.name = null;
    }
  }

  private static <E> boolean has(String[] names, Source<E> source, E event) {
    for (String name : names) {
      if (source.contextValue(event, name) != null) {
        return true;
      }
    }
    return false;
  }

  void setSpan(String traceId, String spanId) {
    trace.name = TRACE_NAMES[0];
    trace.value = traceId;
    span.name = SPAN_NAMES[0];
    span.value = spanId;
  }

  void clear() {
    trace.name = null;
    span.name = null;
  }

  /** Adds the IDs to a record whose attributes are passed one by one. */
  public void addTo(Attributes attributes) {
    if (trace.name != null) {
      attributes.put(trace.name, trace.value);
    }
    if (span.name != null) {
      attributes.put(span.name, span.value);
    }
  }

  /** Returns the shape of a record that has these IDs too. */
  Shape extend(Shapes shapes, Shape shape) {
    Shape traced = trace.name == null ? shape : shapes.next(shape, trace.name, STEP);
    return span.name == null ? traced : shapes.next(traced, span.name, STEP);
  }

  /** Declares the values that {@link #pack} adds, as the composition's last attributes. */
  void describe(Composition out) {
    if (trace.name != null) {
      out.declareLastAttribute(trace.name);
    }
    if (span.name != null) {
      out.declareLastAttribute(span.name);
    }
  }

  void pack(RawValues values) {
    if (trace.name != null) {
      values.add(trace.value);
    }
    if (span.name != null) {
      values.add(span.value);
    }
  }
}
