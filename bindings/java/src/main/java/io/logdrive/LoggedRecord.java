package io.logdrive;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.LinkedHashMap;
import java.util.Map;

/** A record captured by a {@code memory://} client. See {@link Client#takeRecords}. */
public final class LoggedRecord {
  private final Severity severity;
  private final String topic;
  private final String key;
  private final String text;
  private final Map<String, String> attributes;

  LoggedRecord(Severity severity, String topic, String key, String text, Map<String, String> attributes) {
    this.severity = severity;
    this.topic = topic;
    this.key = key;
    this.text = text;
    this.attributes = attributes;
  }

  /** Returns the severity. */
  public Severity severity() {
    return severity;
  }

  /** Returns the stream that the record was written to. */
  public String topic() {
    return topic;
  }

  /** Returns the record key, or null. */
  public String key() {
    return key;
  }

  /** Returns the message. */
  public String text() {
    return text;
  }

  /** Returns the attributes in the order in which they were added. */
  public Map<String, String> attributes() {
    return attributes;
  }

  @Override
  public String toString() {
    return severity + " " + text + " " + attributes;
  }

  /** Decodes one entry of {@link Native#records}. */
  static LoggedRecord read(ByteBuffer from) {
    Severity severity = Severity.values()[(int) from.getLong()];
    String topic = Native.string(from);
    String key = from.getLong() == 0 ? null : Native.string(from);
    String text = Native.string(from);

    Map<String, String> attributes = new LinkedHashMap<>();
    for (long count = from.getLong(); count > 0; count--) {
      attributes.put(Native.string(from), Native.string(from));
    }
    return new LoggedRecord(severity, topic, key, text, attributes);
  }

  /** Decodes the arguments of {@link Native#log}. */
  static LoggedRecord unpack(
      Severity severity, String topic, byte[] bytes, int offset, int fieldsLength, int textLength, int keyLength) {
    ByteBuffer packed = ByteBuffer.wrap(bytes, offset, bytes.length - offset).order(ByteOrder.LITTLE_ENDIAN);
    Map<String, String> attributes = new LinkedHashMap<>();
    while (packed.position() < offset + fieldsLength) {
      int nameLength = packed.getShort() & 0xffff;
      int lengthAndKind = packed.getInt();
      attributes.put(Native.string(packed, nameLength), Fields.readValue(packed, lengthAndKind));
    }

    String text = Native.string(packed, textLength);
    String key = keyLength < 0 ? null : Native.string(packed, keyLength);
    return new LoggedRecord(severity, topic, key, text, attributes);
  }
}
