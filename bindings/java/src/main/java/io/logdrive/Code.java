package io.logdrive;

/** The result of a call. Ordinals up to {@link #SPOOL_FULL} match the stable codes of the C ABI. */
public enum Code {
  /** Success. For a log call: the record was accepted, or its severity is disabled. */
  OK("success"),
  /** The ring buffers are full for this severity. */
  RING_FULL("the rings are full: raise ring.bytes_max, log less, or set ring.full=block"),
  /** The record is larger than {@code record.bytes_max}. */
  RECORD_TOO_LARGE("the record is larger than record.bytes_max"),
  /** The client was closed. */
  CLOSED("the client is closed"),
  /** Logged from inside a log call of the same thread. */
  REENTRANT("log call refused: this thread is already inside a log call"),
  /** An argument is null, malformed or out of range. */
  INVALID_ARGUMENT("an argument is null, malformed or out of range"),
  /** A configuration name, value or combination is wrong. */
  CONFIGURATION("the configuration is invalid"),
  /** The call timed out. The records remain in the spool. */
  DEADLINE_EXCEEDED("the deadline passed; the records are still waiting"),
  /** A system call failed. */
  IO("an operating system call failed"),
  /** More than 64 streams of one client. */
  TOO_MANY_STREAMS("too many streams: the limit is 64 per client"),
  /** More threads log than {@code ring.threads_max}. */
  TOO_MANY_THREADS("too many threads log at once: raise ring.threads_max"),
  /** An internal error was caught and counted. */
  INTERNAL("an internal error was caught; please report it"),
  /** A file is corrupt or has an unknown format. */
  DAMAGED("a file is corrupt or has an unsupported format version"),
  /** The background threads could not be started yet. */
  STARTING("the client's threads or rings are not ready yet; retry the log call"),
  /** The spool is nearly full, and the rest is kept for more severe records ({@code spool.full}). */
  SPOOL_FULL("the spool is full, or nearly full and the record is below WARN: raise spool.bytes_max"),
  /** The native library does not load. A client that has opened writes to standard error; see {@link Client#failure}. */
  UNAVAILABLE("the native library could not be loaded");

  private static final Code[] BY_NUMBER = values();

  private final String text;

  Code(String text) {
    this.text = text;
  }

  /** Returns a description of the result. */
  public String text() {
    return text;
  }

  static Code of(long number) {
    return number >= 0 && number < UNAVAILABLE.ordinal() ? BY_NUMBER[(int) number] : INTERNAL;
  }
}
