package io.logdrive;

import java.io.ByteArrayOutputStream;
import java.nio.charset.StandardCharsets;
import java.util.Collection;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** For adapters: the core's rules for a client's option {@code redact}. Thread-safe. */
public final class Redaction {
  /** What replaces a value. */
  public static final String TEXT = "[REDACTED]";

  private static final int CACHED_NAMES_MAX = 1024;
  private static final int CACHED_NAME_CHARS_MAX = 256;
  private static final int VALUE_END = 0xff;

  private final long client;
  /** Null if the native library is loaded. */
  private final Fallback fallback;

  private final Map<String, Boolean> answers = new ConcurrentHashMap<>();

  Redaction(long client, Fallback fallback) {
    this.client = client;
    this.fallback = fallback;
  }

  /** Returns whether the field with this dotted name must be masked. */
  public boolean lists(String name) {
    Boolean known = answers.get(name);
    if (known != null) {
      return known;
    }

    boolean isListed = fallback != null ? fallback.isRedacted(name) : Native.isRedacted(client, name.getBytes(StandardCharsets.UTF_8));
    if (answers.size() < CACHED_NAMES_MAX && name.length() <= CACHED_NAME_CHARS_MAX) {
      answers.put(name, isListed);
    }
    return isListed;
  }

  /**
   * Masks the values of listed fields wherever a text in UTF-8 repeats them. They may contain or overlap each
   * other. That needs the native library.
   */
  public byte[] withoutAll(Collection<String> values, byte[] text) {
    if (fallback != null) {
      return text;
    }

    ByteArrayOutputStream list = new ByteArrayOutputStream();
    for (String value : values) {
      byte[] bytes = value.getBytes(StandardCharsets.UTF_8);
      list.write(bytes, 0, bytes.length);
      list.write(VALUE_END);
    }

    byte[] masked = Native.withoutValues(text, list.toByteArray());
    if (masked == null) {
      throw new IllegalStateException("the native library could not redact a line");
    }
    return masked;
  }
}
