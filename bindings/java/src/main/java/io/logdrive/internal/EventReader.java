package io.logdrive.internal;

/**
 * Reads the events of one framework. Not API.
 *
 * @param <E> the event type
 */
public interface EventReader<E> extends TraceIds.Source<E> {
  /** May return null. */
  String loggerName(E event);

  /** May return null. */
  String threadName(E event);

  /** Returns the framework's own level object. */
  Object level(E event);

  /** Returns the formatted message, which may be {@code room} or null. */
  CharSequence message(E event, StringBuilder room);

  /** Returns whether the event's MDC has entries. */
  boolean hasContext(E event);

  /** Returns whether a layout would print a stack trace. */
  boolean hasThrown(E event);

  /** Adds the event's throwable, its suppressed ones and its causes. Returns false if that is not possible. */
  boolean addThrown(E event, ThrownChain chain);
}
