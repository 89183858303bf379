package io.logdrive;

/** A current fault that affects a destination's delivery or durability. */
public final class Problem {
  private final String kind;
  private final String message;

  Problem(String kind, String message) {
    this.kind = kind;
    this.message = message;
  }

  /** Returns the category, such as offline, full or losing. docs/monitoring.md lists them. */
  public String kind() {
    return kind;
  }

  /** Returns the cause, and the fix if one is known. */
  public String message() {
    return message;
  }

  @Override
  public String toString() {
    return kind + ": " + message;
  }
}
