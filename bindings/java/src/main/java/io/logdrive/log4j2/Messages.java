package io.logdrive.log4j2;

import io.logdrive.internal.Texts;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.message.Message;
import org.apache.logging.log4j.message.ParameterizedMessage;
import org.apache.logging.log4j.message.ReusableMessage;
import org.apache.logging.log4j.message.SimpleMessage;
import org.apache.logging.log4j.util.StringBuilderFormattable;

/**
 * Reads Log4j's messages. An application can mask data by overriding any method that makes a
 * message's text, so the text comes from that method, and the raw parts of such a message stay hidden.
 */
final class Messages {
  private static final String LOG4J_PACKAGE = Message.class.getName().replace("message.Message", "");

  /** What {@code <Async>} makes of a reusable message. It is not API, so it is known by its name. */
  private static final String QUEUED_COPY_CLASS = LOG4J_PACKAGE + "core.impl.MementoMessage";

  private static final List<String> TEXT_METHODS =
      Arrays.asList("getFormattedMessage", "formatTo", "asString", "appendMap");

  // The values are JDK objects, because others would retain this class loader.
  private static final ClassValue<Boolean> IS_MASKED =
      new ClassValue<Boolean>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
          boolean overrides = false;
          for (; type != null && !isOfLog4j(type); type = type.getSuperclass()) {
            for (String name : TEXT_METHODS) {
              overrides |= declares(type, name);
            }
          }
          // A message that does not extend one of Log4j's has chosen its parts itself.
          return overrides && type != null;
        }
      };

  private static final ClassValue<Boolean> USES_FORMAT_TO =
      new ClassValue<Boolean>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
          boolean isFormattable = StringBuilderFormattable.class.isAssignableFrom(type);
          for (; type != null && !isOfLog4j(type); type = type.getSuperclass()) {
            if (isFormattable && declares(type, "formatTo")) {
              return true;
            }
            if (declares(type, "getFormattedMessage")) {
              return false;
            }
          }
          // For these, it allocates nothing.
          return type == ParameterizedMessage.class || type != null && ReusableMessage.class.isAssignableFrom(type);
        }
      };

  private Messages() {}

  private static boolean isOfLog4j(Class<?> type) {
    return type.getName().startsWith(LOG4J_PACKAGE);
  }

  private static boolean declares(Class<?> type, String name) {
    try {
      for (Method method : type.getDeclaredMethods()) {
        if (method.getName().equals(name)) {
          return true;
        }
      }
      return false;
    } catch (SecurityException | LinkageError unknown) {
      return true;
    }
  }

  /** Whether the message's format and fields may hold data that its text hides. */
  static boolean isMasked(Message message) {
    return message != null && IS_MASKED.get(message.getClass());
  }

  /** Returns the format, or null if it is only the message's text, which names no call site. */
  static String template(Message message) {
    boolean isText = message instanceof SimpleMessage || message instanceof ParameterizedMessage;
    return isText || message instanceof ReusableMessage || isQueuedCopy(message) ? message.getFormat() : null;
  }

  /**
   * Returns the arguments of an event's message if that is still to be formatted, or else null. A reusable
   * message is formatted when Log4j creates its event. So is one that has passed a queue, and its caller
   * may have reused the array since.
   */
  static Object[] unformatted(LogEvent event) {
    Message message = event.getMessage();
    boolean isUnformatted = message != null && message.getClass() == ParameterizedMessage.class;
    return isUnformatted && event.getThreadId() == Thread.currentThread().threadId() ? message.getParameters() : null;
  }

  /** Returns whether a message is certain to be neither a map nor a logged object, which have fields. */
  static boolean hasOnlyText(Message message) {
    String template = template(message);
    // The format of a logged map is its text.
    return template != null && (!template.startsWith("{") || template.startsWith("{}"));
  }

  private static boolean isQueuedCopy(Message message) {
    return message != null && message.getClass().getName().equals(QUEUED_COPY_CLASS);
  }

  /** Returns the message's text, which may be {@code buffer}. */
  static CharSequence text(Message message, StringBuilder buffer) {
    try {
      if (USES_FORMAT_TO.get(message.getClass())) {
        ((StringBuilderFormattable) message).formatTo(buffer);
        return buffer;
      }
      return message.getFormattedMessage();
    } catch (Throwable thrown) {
      Object[] parameters = message.getParameters();
      // The object that was logged in place of a text.
      boolean isOne = parameters != null && parameters.length == 1 && parameters[0] != null;
      return Texts.named(isOne ? parameters[0] : message, thrown);
    }
  }

  /** Adds the entries of a map that was logged in place of a text, unless that text hides any. */
  static void putLoggedMap(Message message, CharSequence text, BiConsumer<String, Object> fields) {
    Map<?, ?> entries = loggedMap(message, text);
    if (entries != null) {
      entries.forEach((name, value) -> fields.accept(Texts.of(name), value));
    }
  }

  /** Returns the entries that {@link #putLoggedMap} would add, or null. It formats no other kind of message. */
  static Map<?, ?> loggedMap(Message message) {
    boolean isMap = !hasOnlyText(message) && parameterCount(message) == 1 && message.getParameters()[0] instanceof Map;
    return isMap ? loggedMap(message, text(message, new StringBuilder())) : null;
  }

  private static Map<?, ?> loggedMap(Message message, CharSequence text) {
    if (text == null || text.length() == 0 || text.charAt(0) != '{') {
      return null;
    }

    try {
      Object[] parameters = parameterCount(message) == 1 ? message.getParameters() : null;
      if (parameters != null && parameters[0] instanceof Map && !hasTemplate(message, text)) {
        Map<?, ?> entries = new LinkedHashMap<>((Map<?, ?>) parameters[0]);
        return entries.toString().contentEquals(text) ? entries : null;
      }
    } catch (Throwable unreadable) {
      // The text has the entries.
      Texts.rethrowIfFatal(unreadable);
    }
    return null;
  }

  /** A logged object has no format, or its text as one. Its class is lost in a reused event. */
  private static boolean hasTemplate(Message message, CharSequence text) {
    String format = message.getFormat();
    return format != null && !format.contentEquals(text);
  }

  static int parameterCount(Message message) {
    if (message instanceof ReusableMessage) {
      return ((ReusableMessage) message).getParameterCount();
    }
    Object[] parameters = message.getParameters();
    return parameters == null ? 0 : parameters.length;
  }
}
