package io.logdrive.internal;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;

/**
 * Writes the text of {@link Throwable#printStackTrace}, and reuses the lines of known frames. Not API.
 *
 * <p>A recurring exception is cheap. From its second occurrence, a call copies only its messages
 * and an ID. Its frames are stored once, and survive a crash too. An appender keeps 256 stack
 * traces in this way. A trace is printed in the call in these cases:
 *
 * <ul>
 *   <li>The appender already has 256 others.
 *   <li>Logback's packaging data is enabled.
 *   <li>The exception overrides how it is printed.
 *   <li>A Logback pattern prints it other than with {@code %ex}, {@code %xEx} or Spring Boot's
 *       {@code %wEx} and {@code %wex}.
 *   <li>A Log4j pattern prints it other than with a plain {@code %ex} after {@code %n}. Log4j uses
 *       that form by default since 2.25.
 * </ul>
 */
public final class StackTraces {
  private static final int FRAMES_MAX = 4096;
  private static final int INITIAL_CHARS = 4096;
  private static final String NEWLINE = System.lineSeparator();

  /** Filled without a lock: a frame's final fields publish it safely. */
  private static final Frame[] FRAMES = new Frame[FRAMES_MAX];

  // The values are JDK objects, because others would retain this class loader.
  private static final ClassValue<Boolean> IS_STANDARD =
      new ClassValue<Boolean>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
          try {
            return type.getMethod("printStackTrace", PrintWriter.class).getDeclaringClass() == Throwable.class
                && type.getMethod("getStackTrace").getDeclaringClass() == Throwable.class;
          } catch (NoSuchMethodException | SecurityException | LinkageError unknown) {
            return false;
          }
        }
      };

  private final StringBuilder out = new StringBuilder(INITIAL_CHARS);
  private final Set<Throwable> printed = Collections.newSetFromMap(new IdentityHashMap<>(4));

  private static final class Frame {
    final StackTraceElement element;
    final String line;

    Frame(StackTraceElement element) {
      this.element = element;
      line = "\tat " + element + NEWLINE;
    }
  }

  private StackTraces() {}

  /** Returns the whole trace. */
  public static String of(Throwable thrown) {
    StackTraces trace = new StackTraces();
    if (trace.append(thrown, "", "", new StackTraceElement[0])) {
      return trace.out.toString();
    }

    StringWriter text = new StringWriter();
    thrown.printStackTrace(new PrintWriter(text, true));
    return text.toString();
  }

  /** Returns false for a throwable that prints itself differently, and for a cycle. */
  private boolean append(Throwable thrown, String indent, String caption, StackTraceElement[] enclosing) {
    if (!IS_STANDARD.get(thrown.getClass()) || !printed.add(thrown)) {
      return false;
    }

    out.append(indent).append(caption).append(thrown).append(NEWLINE);
    StackTraceElement[] frames = thrown.getStackTrace();
    int common = commonFrames(frames, enclosing);
    for (int at = 0; at < frames.length - common; at++) {
      out.append(indent).append(line(frames[at]));
    }
    if (common > 0) {
      out.append(indent).append("\t... ").append(common).append(" more").append(NEWLINE);
    }

    for (Throwable suppressed : thrown.getSuppressed()) {
      if (!append(suppressed, indent + "\t", "Suppressed: ", frames)) {
        return false;
      }
    }
    Throwable cause = thrown.getCause();
    return cause == null || append(cause, indent, "Caused by: ", frames);
  }

  private static int commonFrames(StackTraceElement[] frames, StackTraceElement[] enclosing) {
    int count = 0;
    int limit = Math.min(frames.length, enclosing.length);
    while (count < limit && frames[frames.length - 1 - count].equals(enclosing[enclosing.length - 1 - count])) {
      count++;
    }
    return count;
  }

  private static String line(StackTraceElement element) {
    int slot = element.hashCode() & (FRAMES_MAX - 1);
    Frame frame = FRAMES[slot];
    if (frame == null || !frame.element.equals(element)) {
      frame = new Frame(element);
      FRAMES[slot] = frame;
    }
    return frame.line;
  }
}
