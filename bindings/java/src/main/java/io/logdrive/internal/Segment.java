package io.logdrive.internal;

import java.util.function.BiConsumer;
import java.util.function.BiFunction;

/**
 * One converter of a framework's pattern, with its width, and what its text depends on. Not API.
 *
 * @param <E> the event type
 */
public final class Segment<E> {
  /** What a converter's text depends on. */
  public enum Role {
    /** The logger and the level. */
    CONSTANT,
    /** The millisecond. */
    TIME,
    /** The MDC. */
    CONTEXT,
    /** It is the message, unchanged. */
    MESSAGE,
    /** The throwable. */
    THROWN,
    /** Anything. */
    VALUE
  }

  final Role role;
  final BiConsumer<E, StringBuilder> writer;
  /** May be null. */
  final BiFunction<E, ContextEntries, Object> source;

  /** Creates a segment with this role. */
  public Segment(Role role, BiConsumer<E, StringBuilder> writer) {
    this(role, writer, null);
  }

  /**
   * Creates a segment whose text is reused while its source is the same.
   *
   * @param source returns what decides the text: an immutable object, or the given entries once it has filled
   *     them. It returns null if that is not known
   */
  public Segment(Role role, BiConsumer<E, StringBuilder> writer, BiFunction<E, ContextEntries, Object> source) {
    this.role = role;
    this.writer = writer;
    this.source = source;
  }
}
