package io.logdrive.internal;

/** The flow of events to an appender of logdrive, from the root logger or from a followed appender. Not API. */
public interface Connection {
  /** What the application's code has left of it. */
  enum Health {
    INTACT,
    /** No event reaches the appender until it is attached again. */
    BROKEN,
    /** The followed appender takes no events, so attaching again would not help. */
    FOLLOWED_STOPPED,
    /** No logger shows the way any more, but an appender that hides others may pass the events on. */
    HIDDEN
  }

  /** Is polled, so it reads the whole configuration only if the root logger does not show the way. */
  Health health();

  /** Ends the flow. */
  void close();
}
