package io.logdrive.logback;

import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.LoggingEvent;
import java.lang.reflect.Field;

/**
 * Tells whether an event's message is still to be made from its template and arguments. Once Logback
 * has formatted it, that text counts: a filter or another appender may have masked it.
 */
final class Unformatted {
  /** Null if it is inaccessible, as on the module path. */
  private static final Field FORMATTED_MESSAGE = findField();

  private Unformatted() {}

  private static Field findField() {
    try {
      Field field = LoggingEvent.class.getDeclaredField("formattedMessage");
      field.setAccessible(true);
      return field;
    } catch (NoSuchFieldException | RuntimeException inaccessible) {
      return null;
    }
  }

  static boolean is(ILoggingEvent event) {
    try {
      return FORMATTED_MESSAGE != null && event.getClass() == LoggingEvent.class && FORMATTED_MESSAGE.get(event) == null;
    } catch (IllegalAccessException inaccessible) {
      return false;
    }
  }
}
