package io.logdrive;

import java.io.ByteArrayOutputStream;
import java.nio.charset.StandardCharsets;
import java.util.Collection;

/** For adapters: the core's rules for a client's option {@code redact}. Thread-safe. */
public final class Redaction {
  /** What replaces a value. */
  public static final String TEXT = "[REDACTED]";

  private static final int VALUE_END = 0xff;

  private final Client client;

  Redaction(Client client) {
    this.client = client;
  }

  /** Returns whether the field with this dotted name must be masked. */
  public boolean lists(String name) {
    return client.attributeNames().isRedacted(name);
  }

  /**
   * Masks the values of listed fields wherever a text in UTF-8 repeats them. They may contain or overlap each
   * other. That needs the native library.
   */
  public byte[] withoutAll(Collection<String> values, byte[] text) {
    if (!client.hasLibrary()) {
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
