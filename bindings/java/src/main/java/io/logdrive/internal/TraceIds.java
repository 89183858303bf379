package io.logdrive.internal;

import io.logdrive.AttributeNames;
import io.logdrive.Attributes;
import io.logdrive.Client;
import io.logdrive.Composition;
import io.logdrive.RawValues;
import io.logdrive.internal.Shapes.Shape;
import java.util.function.BiConsumer;

/**
 * The trace and span IDs that a record needs as attributes of their own. Reusable. Not API.
 *
 * <p>IDs from the MDC keep their names, so that {@code redact} treats them as it does without a formatter.
 */
public final class TraceIds {
  /** The names of the current span's IDs. In an MDC, they come before other spellings. */
  private static final String TRACE_NAME = "trace_id";

  private static final String SPAN_NAME = "span_id";
  /** Tells a step for an ID from one for a context entry of the same name. */
  private static final int STEP = 2;

  private final Id trace = new Id(TRACE_NAME);
  private final Id span = new Id(SPAN_NAME);
  // A method reference in their place would allocate for each event.
  private final BiConsumer<String, Object> finder = this::offer;
  private final BiConsumer<String, Object> yielder = this::yieldTo;

  private final ContextEntries room;
  private AttributeNames names;

  /**
   * Reads the context of one framework's events.
   *
   * @param <E> the event type
   */
  public interface Source<E> {
    /** Passes the entries of the event's MDC to {@code visitor}, after any that replace them. It may overwrite {@code room}. */
    void visitContext(E event, ContextEntries room, BiConsumer<String, Object> visitor);

    /** Returns whether the event was logged by this thread, rather than passed on by a queue. */
    boolean isOfCurrentThread(E event);
  }

  /** One attribute. Its name is null while it is absent. */
  private static final class Id {
    final String usualName;
    String name;
    String value;

    Id(String usualName) {
      this.usualName = usualName;
    }

    void offer(String otherName, Object otherValue) {
      if (name == null || otherName.equals(usualName) && !name.equals(usualName)) {
        name = otherName;
        value = Texts.of(otherValue);
      }
    }
  }

  TraceIds(ContextEntries room) {
    this.room = room;
  }

  /**
   * Finds the IDs that the record would otherwise lack. A line of text in a file or stream gets none.
   *
   * @param hasFormatter whether the MDC is left out of the record's attributes
   */
  public <E> void read(Client client, Source<E> source, E event, boolean hasFormatter) {
    boolean isText = hasFormatter || client.writesLines() || !client.hasLibrary();
    if (isText && !client.sendsTraceIds()) {
      return;
    }

    names = client.attributeNames();
    if (hasFormatter) {
      source.visitContext(event, room, finder);
      if (trace.name != null) {
        return;
      }
      clear();
    }

    CurrentSpan.read(this);
    if (trace.name == null) {
      return;
    }

    if (!source.isOfCurrentThread(event)) {
      clear();
    } else if (!hasFormatter) {
      source.visitContext(event, room, yielder);
    }
  }

  /** Drops an ID of the current span for an entry that the record has as an attribute. */
  private void yieldTo(String name, Object value) {
    Id id = idOf(name, value);
    if (id == trace) {
      clear();
    } else if (id == span) {
      span.name = null;
    }
  }

  private void offer(String name, Object value) {
    Id id = idOf(name, value);
    if (id != null) {
      id.offer(name, value);
    }
  }

  /** Returns null for an ordinary entry. */
  private Id idOf(String name, Object value) {
    AttributeNames.Id id = name == null || value == null ? AttributeNames.Id.NONE : names.idOf(name);
    if (id == AttributeNames.Id.NONE) {
      return null;
    }
    return id == AttributeNames.Id.TRACE ? trace : span;
  }

  void setSpan(String traceId, String spanId) {
    trace.offer(TRACE_NAME, traceId);
    span.offer(SPAN_NAME, spanId);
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
