package io.logdrive.internal;

import java.util.Arrays;
import java.util.List;

/** What reports show for a statement in place of its template, which may hold any data. Not API. */
public final class Captions {
  static final String ANY_MESSAGE = "(any message)";

  /** Each call passes one of these. A thread that takes events from a queue passes none. */
  private static final List<String> ENTRY_CLASSES =
      Arrays.asList(
          "ch.qos.logback.classic.Logger",
          "org.apache.logging.log4j.core.Logger",
          "org.apache.logging.log4j.spi.AbstractLogger",
          "java.util.logging.Logger",
          "org.jboss.logmanager.Logger");

  private static final String[] FORWARDING_PACKAGES = {
    "java.", "jdk.", "sun.", "org.slf4j.", "ch.qos.logback.", "org.apache.logging.",
    "org.apache.log4j.", "org.jboss.logging.", "org.jboss.logmanager.", "com.google.common.flogger."
  };
  private static final List<String> FORWARDING_METHODS =
      Arrays.asList("log", "trace", "debug", "info", "warn", "warning", "error", "fatal");

  private Captions() {}

  /**
   * Returns the class and line of the current log call. Behind a queue, where the call is not on
   * the stack, returns the template if it is a literal. Slow: call it once for each statement.
   */
  public static String of(String template) {
    if (template == null || template.equals(ANY_MESSAGE)) {
      return ANY_MESSAGE;
    }

    boolean hasEntered = false;
    for (StackTraceElement frame : new Throwable().getStackTrace()) {
      hasEntered |= ENTRY_CLASSES.contains(frame.getClassName());
      if (hasEntered && !isForwarding(frame)) {
        int line = frame.getLineNumber();
        return "at " + frame.getClassName() + (line > 0 ? ":" + line : "." + frame.getMethodName());
      }
    }
    return isLiteral(template) ? template : ANY_MESSAGE;
  }

  /** The JVM interns all literals. The copy keeps this check from interning the text itself. */
  static boolean isLiteral(String text) {
    return new String(text).intern() == text;
  }

  /** Whether the frame belongs to a framework, or to a wrapper that many statements share. */
  private static boolean isForwarding(StackTraceElement frame) {
    String name = frame.getClassName();
    for (String prefix : FORWARDING_PACKAGES) {
      if (name.startsWith(prefix)) {
        return true;
      }
    }
    return name.endsWith("Logger") || FORWARDING_METHODS.contains(frame.getMethodName());
  }
}
