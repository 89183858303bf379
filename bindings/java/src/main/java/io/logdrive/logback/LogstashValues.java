package io.logdrive.logback;

import io.logdrive.internal.Texts;
import java.io.File;
import java.net.InetAddress;
import java.net.URI;
import java.net.URL;
import java.nio.file.Path;
import java.time.ZoneId;
import java.time.temporal.TemporalAccessor;
import java.time.temporal.TemporalAmount;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Currency;
import java.util.Date;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;

/**
 * Replaces the application's objects in the value of a Logstash field with the names of their
 * classes. No form of such an object is safe: its {@code toString} can show what Jackson's
 * annotations hide, and its getters what its {@code toString} hides.
 *
 * <p>Without an encoder, Logstash's markers and arguments send only strings, numbers, enums, times
 * and similar JDK values, also inside standard maps, collections, arrays and {@code Optional}. Raw
 * JSON and a {@code JsonNode} are sent as strings. Any other object appears as
 * {@code (com.example.User needs an encoder)}, because its {@code toString()} can show what
 * {@code @JsonIgnore} hides. {@code appendFields}, {@code fields} and marker classes of your own
 * send no fields; {@code markers} has the name of such a marker.
 */
final class LogstashValues {
  private static final int DEPTH_MAX = 16;
  /** Bounds the copy of a huge or circular value. */
  private static final int MEMBERS_MAX = 1 << 16;

  private static final String TRUNCATED = "[truncated]";
  private static final Class<?>[] SCALARS = {
    String.class, Number.class, Boolean.class, Character.class, CharSequence.class, UUID.class, Date.class,
    TemporalAccessor.class, TemporalAmount.class, ZoneId.class, Locale.class, Currency.class, URI.class, URL.class,
    InetAddress.class, Path.class, File.class
  };
  /** The scalars and containers of these packages hide nothing. */
  private static final String[] LIBRARIES = {"java.", "sun.", "com.google.common.collect.", "kotlin.collections."};
  /** The text of a {@code JsonNode} is its JSON. */
  private static final String[] JSON_NODES = {"com.fasterxml.jackson.databind.node.", "tools.jackson.databind.node."};

  private int members;

  private LogstashValues() {}

  /** Returns the part of {@code value} that is safe to send. */
  static Object of(Object value) {
    return new LogstashValues().copy(value, 0);
  }

  private static boolean isIn(String[] packages, Object value) {
    for (String prefix : packages) {
      if (value.getClass().getName().startsWith(prefix)) {
        return true;
      }
    }
    return false;
  }

  private static boolean isScalar(Object value) {
    for (Class<?> type : SCALARS) {
      if (type.isInstance(value)) {
        return isIn(LIBRARIES, value);
      }
    }
    boolean isPrimitiveArray = value.getClass().isArray() && !(value instanceof Object[]);
    return isPrimitiveArray || isIn(JSON_NODES, value);
  }

  private Object copy(Object value, int depth) {
    if (value == null || isScalar(value)) {
      return value;
    }
    if (depth == DEPTH_MAX) {
      return TRUNCATED;
    }

    if (value instanceof Enum) {
      return ((Enum<?>) value).name();
    }
    if (value instanceof Optional) {
      return copy(((Optional<?>) value).orElse(null), depth + 1);
    }
    if (value instanceof Object[]) {
      return copyElements(Arrays.asList((Object[]) value), depth + 1);
    }
    if (value instanceof Collection && isIn(LIBRARIES, value)) {
      return copyElements((Collection<?>) value, depth + 1);
    }
    if (value instanceof Map && isIn(LIBRARIES, value)) {
      return copyEntries((Map<?, ?>) value, depth + 1);
    }
    return "(" + value.getClass().getName() + " needs an encoder)";
  }

  private List<Object> copyElements(Collection<?> elements, int depth) {
    List<Object> copied = new ArrayList<>();
    for (Object element : elements) {
      if (members >= MEMBERS_MAX) {
        copied.add(TRUNCATED);
        break;
      }
      members++;
      copied.add(copy(element, depth));
    }
    return copied;
  }

  private Map<String, Object> copyEntries(Map<?, ?> entries, int depth) {
    Map<String, Object> copied = new LinkedHashMap<>();
    for (Map.Entry<?, ?> entry : entries.entrySet()) {
      if (members >= MEMBERS_MAX) {
        copied.put("_truncated", TRUNCATED);
        break;
      }
      members++;
      // Jackson also takes the text of a key.
      copied.put(Texts.of(entry.getKey()), copy(entry.getValue(), depth));
    }
    return copied;
  }
}
