package io.logdrive.internal;

import java.util.function.BiConsumer;
import java.util.function.Function;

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
    /** It is the message, unchanged. */
    MESSAGE,
    /** The throwable. */
    THROWN,
    /** Anything. */
    VALUE
  }

  final Role role;
  final BiConsumer<E, StringBuilder> writer;
  /** Null, or returns an immutable object that decides the text, or null. */
  final Function<E, Object> source;

  /** Creates a segment with this role. */
  public Segment(Role role, BiConsumer<E, StringBuilder> writer) {
    this(role, writer, null);
  }

  /** Creates a value whose text is the same while {@code source} returns the same immutable object, other than null. */
  public Segment(BiConsumer<E, StringBuilder> writer, Function<E, Object> source) {
    this(Role.VALUE, writer, source);
  }

  private Segment(Role role, BiConsumer<E, StringBuilder> writer, Function<E, Object> source) {
    this.role = role;
    this.writer = writer;
    this.source = source;
  }
}
