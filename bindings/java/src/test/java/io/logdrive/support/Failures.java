package io.logdrive.support;

import java.io.IOException;
import java.util.Random;

/** Random throwables, whose few structures recur with different messages. */
@SuppressWarnings("serial")
public final class Failures {
  private static final String[] MESSAGES = {
    null, "", "no payment", "größe 😀", "two\nlines\n", "\ud83d", "java.io.IOException: x", "\n\tat a.B.c(B.java:1)", "cr\r"
  };

  private Failures() {}

  /** Its frames have not been read, unless they were replaced. */
  public static Throwable next(Random random) {
    int kind = random.nextInt(9);
    Throwable cause = new IOException(message(random));
    switch (kind) {
      case 0:
        return cause;
      case 1:
        return nested(40, message(random), cause);
      case 2:
        return nested(41, message(random), cause);
      case 3:
        Throwable suppressing = nested(1, message(random), cause);
        suppressing.addSuppressed(new IOException(message(random)));
        return suppressing;
      case 4:
        // The names have the same hash code.
        cause.setStackTrace(new StackTraceElement[] {new StackTraceElement("a.B", random.nextBoolean() ? "Aa" : "BB", "B.java", 1)});
        return cause;
      case 5:
        cause.setStackTrace(new StackTraceElement[0]);
        return cause;
      case 6:
        cause.initCause(nested(1, message(random), cause));
        return cause;
      case 7:
        return masking(random.nextInt(), message(random));
      default:
        return new IllegalStateException(message(random), nested(2, "fixed", cause));
    }
  }

  private static Throwable masking(int number, String message) {
    return new Exception(message) {
      @Override
      public String getLocalizedMessage() {
        return "masked " + number;
      }
    };
  }

  private static String message(Random random) {
    return MESSAGES[random.nextInt(MESSAGES.length)];
  }

  private static Throwable nested(int depth, String message, Throwable cause) {
    return depth == 0 ? new IllegalStateException(message, cause) : nested(depth - 1, message, cause);
  }
}
