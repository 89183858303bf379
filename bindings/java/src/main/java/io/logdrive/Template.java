package io.logdrive;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.util.UUID;

/**
 * A message template of one logger, registered with the native library so that its
 * calls are formatted in the background.
 *
 * <p>Only the cases in which SLF4J, Log4j and the library all write the same text qualify: a template
 * without escapes, one argument for each {@code {}}, and arguments of the JDK's value classes. The
 * framework formats every other message in the call.
 */
final class Template {
  private static final int SLOTS = 8192;
  private static final int PROBES = 8;
  private static final int CHARS_MAX = 1024;
  private static final int ARGUMENT_CHARS_MAX = 16 << 10;

  /** Filled without a lock: the final fields publish a template safely. Entries are not evicted. */
  private static final Template[] KNOWN = new Template[SLOTS];
  /**
   * The hashes of templates that have occurred once. One that is built at run time rarely occurs
   * again, and so takes no slot.
   */
  private static final int[] SEEN = new int[SLOTS];

  /** The index in the native library, or -1. */
  final int index;

  private final String loggerName;
  private final String format;
  /** The number of placeholders, or -1 if calls cannot be deferred. */
  private final int placeholders;

  private Template(String loggerName, String format) {
    this.loggerName = loggerName;
    this.format = format;
    index = isPlain(format) ? Native.registerTemplate(utf8(loggerName), utf8(format)) : -1;
    placeholders = index < 0 ? -1 : countPlaceholders(format);
  }

  /** Returns the template if a call with these arguments can be deferred, otherwise null. */
  static Template of(String loggerName, String format, Object[] arguments) {
    if (loggerName == null || format == null || format.length() > CHARS_MAX || arguments == null || arguments.length == 0) {
      return null;
    }
    for (Object argument : arguments) {
      if (!isDeferrable(argument)) {
        return null;
      }
    }
    Template template = find(loggerName, format);
    return template != null && template.placeholders == arguments.length ? template : null;
  }

  private static Template find(String loggerName, String format) {
    int hash = 31 * loggerName.hashCode() + format.hashCode();
    int first = hash * 0x9e3779b9 >>> Integer.numberOfLeadingZeros(SLOTS - 1);
    for (int probe = 0; probe < PROBES; probe++) {
      int slot = first + probe & SLOTS - 1;
      Template known = KNOWN[slot];
      if (known == null) {
        return isRepeated(first, hash) ? KNOWN[slot] = new Template(loggerName, format) : null;
      }
      if (known.format.equals(format) && known.loggerName.equals(loggerName)) {
        return known;
      }
    }
    return null;
  }

  private static boolean isRepeated(int slot, int hash) {
    // Two neighbouring entries, so that two templates with the same slot do not displace each other.
    if (SEEN[slot] == hash || SEEN[slot ^ 1] == hash) {
      return true;
    }
    SEEN[slot ^ 1] = SEEN[slot];
    SEEN[slot] = hash;
    return false;
  }

  /** The frameworks differ in their escapes. A surrogate could pair up with one in an argument. */
  private static boolean isPlain(String format) {
    for (int at = 0; at < format.length(); at++) {
      char next = format.charAt(at);
      if (next == '\\' || Character.isHighSurrogate(next) && format.startsWith("{}", at + 1)) {
        return false;
      }
    }
    return true;
  }

  private static int countPlaceholders(String format) {
    int count = 0;
    for (int at = format.indexOf("{}"); at >= 0; at = format.indexOf("{}", at + 2)) {
      count++;
    }
    return count;
  }

  /** Whether both frameworks write the argument's {@code toString()}, and that cannot fail. */
  private static boolean isDeferrable(Object argument) {
    if (argument instanceof String) {
      String text = (String) argument;
      return text.isEmpty() || text.length() <= ARGUMENT_CHARS_MAX && !Character.isHighSurrogate(text.charAt(text.length() - 1));
    }
    return argument == null
        || Values.isInteger(argument)
        || argument instanceof Boolean
        || argument instanceof Double
        || argument instanceof Float
        || argument instanceof UUID
        || argument instanceof Character && !Character.isSurrogate((Character) argument)
        || argument.getClass() == BigDecimal.class
        || argument.getClass() == BigInteger.class;
  }

  /** Appends the arguments as fields without names. */
  static void encode(Object[] arguments, Fields out) {
    for (Object argument : arguments) {
      int field = out.beginUnnamed();
      if (argument instanceof String) {
        out.endString(field, (String) argument);
      } else if (Values.isInteger(argument)) {
        out.endNumber(field, Fields.SIGNED, ((Number) argument).longValue());
      } else {
        // Java has its own notation for floating-point numbers, which also differs between versions.
        out.endString(field, String.valueOf(argument));
      }
    }
  }

  private static byte[] utf8(String text) {
    return text.getBytes(StandardCharsets.UTF_8);
  }
}
