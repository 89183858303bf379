package io.logdrive;

/** A delivery problem or loss. See {@link Client#onWarning}. */
public final class Warning {
  private final String kind;
  private final long count;
  private final String message;

  Warning(String kind, long count, String message) {
    this.kind = kind;
    this.count = count;
    this.message = message;
  }

  /**
   * Returns outage, resumed, degraded, dropped, refused, undelivered, crash_safety or
   * configuration.
   */
  public String kind() {
    return kind;
  }

  /** Returns the number of records affected, or 0 if not applicable. */
  public long count() {
    return count;
  }

  /** Returns a description of the problem and its cause. */
  public String message() {
    return message;
  }

  @Override
  public String toString() {
    return message;
  }
}
