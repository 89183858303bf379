package io.logdrive.internal;

import io.logdrive.Client;
import io.logdrive.Redaction;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.function.UnaryOperator;

/**
 * Masks the fields of one event that {@code redact} lists, before a formatter sees them. Not API.
 *
 * <p>Other appenders share the event, so nothing is changed in place. A method returns its argument
 * if that has nothing to mask, and otherwise a copy.
 */
public final class Masking {
  /** Beyond these bounds, only the core's scan of the formatter's output finds a nested field. */
  private static final int DEPTH_MAX = 8;

  private static final int CONTAINERS_MAX = 1024;

  private final Redaction redaction;
  private final List<String> secrets = new ArrayList<>();
  private int containers;
  private boolean searchesOutput;

  private Masking(Redaction redaction) {
    this.redaction = redaction;
  }

  /** Returns null if the client has no option {@code redact}. */
  public static Masking of(Client client) {
    return client.redaction() == null ? null : new Masking(client.redaction());
  }

  /** Masks a field, or the listed fields that are nested in it. */
  public Object field(String name, Object value) {
    return field(String.valueOf(name), value, 0);
  }

  /** Masks the entries of a map whose values may be strings. */
  public <K, V> Map<K, V> entries(Map<K, V> entries) {
    return entries == null ? null : entries("", entries, 0);
  }

  /** Applies {@code mask} to each element. The list may be null. */
  public static <T> List<T> each(List<T> elements, UnaryOperator<T> mask) {
    List<T> copy = elements;
    for (int at = 0; elements != null && at < elements.size(); at++) {
      T masked = mask.apply(elements.get(at));
      if (masked != elements.get(at)) {
        copy = copy == elements ? new ArrayList<>(elements) : copy;
        copy.set(at, masked);
      }
    }
    return copy;
  }

  /** Returns whether any field was masked. */
  public boolean hasSecrets() {
    return !secrets.isEmpty();
  }

  /** Notes that the formatter may still get a masked value in another way. */
  public void searchOutput() {
    searchesOutput = true;
  }

  /** Calls {@link #searchOutput} if the event's message or throwable may repeat a masked value. */
  public void searchOutputIfRepeated(String message, boolean hasThrown) {
    for (String secret : secrets) {
      searchesOutput |= hasThrown || message != null && message.contains(secret);
    }
  }

  /** Returns whether the formatter's output must pass through {@link #finish}. */
  public boolean searchesOutput() {
    return searchesOutput;
  }

  /** Removes the masked values from the formatter's output, if necessary. Both arguments may be null. */
  public byte[] finish(byte[] output, Charset charset) {
    if (!searchesOutput || output == null) {
      return output;
    }

    boolean isUtf8 = charset == null || charset.equals(StandardCharsets.UTF_8);
    byte[] text = isUtf8 ? output : new String(output, charset).getBytes(StandardCharsets.UTF_8);
    text = redaction.withoutAll(secrets, text);
    return isUtf8 ? text : new String(text, StandardCharsets.UTF_8).getBytes(charset);
  }

  private Object field(String path, Object value, int depth) {
    if (value != null && redaction.lists(path)) {
      secrets.add(Texts.of(value));
      return Redaction.TEXT;
    }
    if (!isContainer(value) || depth == DEPTH_MAX || containers == CONTAINERS_MAX) {
      return value;
    }

    containers++;
    if (value instanceof Map) {
      return entries(path + ".", (Map<?, ?>) value, depth + 1);
    }

    boolean isArray = value instanceof Object[];
    List<Object> elements = Arrays.asList(isArray ? (Object[]) value : ((Collection<?>) value).toArray());
    List<Object> masked = each(elements, element -> field(path, element, depth + 1));
    if (masked == elements) {
      return value;
    }
    return isArray ? masked.toArray() : masked;
  }

  /** A copy of an application's own container would show what its class hides. */
  private static boolean isContainer(Object value) {
    if (value == null || value instanceof String) {
      return false;
    }
    boolean isOfJdk = value.getClass().getName().startsWith("java.");
    return value instanceof Object[] || isOfJdk && (value instanceof Map || value instanceof Collection);
  }

  @SuppressWarnings("unchecked")
  private <K, V> Map<K, V> entries(String prefix, Map<K, V> entries, int depth) {
    Map<K, V> copy = entries;
    for (Map.Entry<K, V> entry : entries.entrySet()) {
      String name = Texts.of(entry.getKey());
      Object masked = field(prefix.isEmpty() ? name : prefix + name, entry.getValue(), depth);
      if (masked != entry.getValue()) {
        copy = copy == entries ? copyOf(entries) : copy;
        copy.put(entry.getKey(), (V) masked);
      }
    }
    return copy;
  }

  /** A sorted map may ignore case, as one of HTTP headers does. */
  private static <K, V> Map<K, V> copyOf(Map<K, V> entries) {
    return entries instanceof SortedMap ? new TreeMap<>((SortedMap<K, V>) entries) : new LinkedHashMap<>(entries);
  }
}
