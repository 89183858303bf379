package io.logdrive;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;

/**
 * The native methods, implemented in {@code bindings/java/native}. Only numbers and arrays cross.
 * No method throws. Must not be called before {@link NativeLibrary} has loaded it.
 */
final class Native {
  static final int SENDS_TEMPLATES = 1;
  static final int REDACTS = 32;
  static final int SENDS_TYPES = 2;
  static final int SHOWS_LOCATION = 4;
  static final int SHOWS_THREAD = 8;
  static final int WRITES_LINES = 16;
  static final int SENDS_TRACE_IDS = 64;

  /** A bit in the severity of {@link #log}: the record comes from a logging framework. */
  static final int FROM_ADAPTER = 1 << 20;

  /** A bit in the severity of {@link #route}: the application's levels would discard the event. */
  static final int HIDDEN = 1 << 21;

  /** The logger of {@link #log} has a result of {@link #registerCaption} from this bit up. */
  static final int SITE_SHIFT = 48;

  /** The result of {@link #flags} has the flight recorder's level from this bit up. */
  static final int RECORDER_SHIFT = 8;

  /** The key length of a record without a key. */
  static final int NO_KEY = -1;

  private Native() {}

  /** The version of the library, as UTF-8. */
  static native byte[] version();

  /** A client's handle, or a negated code; then {@code error} begins with the reason in UTF-8. */
  static native long open(byte[] options, byte[] error);

  /** Like {@link #open}, but shares a client, and returns a lease's handle. The stream may be null. */
  static native long lease(
      byte[] options, byte[] stream, boolean awaitsSecrets, boolean hasFormatter, byte[] header, byte[] footer, byte[] error);

  /** Writes a formatter's header, now and in each new file. Null, or the reason for a failure in UTF-8. */
  static native byte[] beginLines(long client, byte[] header, byte[] footer, boolean repeatsHeader);

  /** Writes a formatter's footer. The result is as for {@link #beginLines}. */
  static native byte[] endLines(long client, byte[] footer);

  /** The handle of a lease's client, which all its leases have in common. */
  static native long leasedClient(long lease);

  static native int flushUnlessStalled(long lease);

  /** Invalidates the handle. {@code DEADLINE_EXCEEDED} if the flush has left records. */
  static native int release(long lease, boolean flushes);

  /** Whether the client is closed, and has issued its final warnings. */
  static native boolean hasStopped(long client);

  /** A reply with each destination. See {@link DestinationHealth#read}. */
  static native byte[] health(long client);

  /** A reply with the lowest enabled severity, the lowest one that needs no origin, the own level and the override. */
  static native byte[] levels(long client);

  /** A bit mask of the constants of {@link AttributeNames}. A name is redacted if the client is unknown. */
  static native int nameFlags(long client, byte[] name);

  /** The text with each occurrence of the values masked, or null after a failure. All are UTF-8, and 0xff ends a value. */
  static native byte[] withoutValues(byte[] text, byte[] values);

  static native int setLevel(long client, int severity);

  /** A code; unless it is 0, {@code error} may begin with the reason in UTF-8. */
  static native int setLevels(long client, byte[] directives, byte[] error);

  /** Notes that the directives are applied. The obstacle is empty, or says which filter hides them. */
  static native int report(long client, byte[] directives, byte[] obstacle);

  static native int noteLogger(long client, byte[] name);

  /** A reply with the logger name and level of each rule. The directives have a line per client. */
  static native byte[] levelRules(byte[] directives);

  /** A reply with the state and level of each logger. See {@link LevelRules#decide}. */
  static native byte[] decideLevels(byte[] request);

  static native boolean isRecorderExplicit(int level, int clientLevel, boolean isEnabled);

  /** The tag of a call site, or 0. */
  static native int registerCaption(byte[] loggerName, byte[] template, byte[] caption);

  static native int dump(long client);

  /** Ships the flight recorders of all clients. */
  static native void dumpForException();

  /**
   * -1 if the directives or the rate limit reject the record, or bits to add to its severity. The
   * caller must have checked that the array holds the logger name and the template.
   */
  static native int route(long logger, int severity, byte[] bytes, int offset, int nameLength, int length);

  /** A bit mask of the {@code SENDS} constants. */
  static native int flags(long client);

  /** The byte budget of a map or array attribute, or 0 if these are sent as strings. */
  static native int nestedBytesMax(long client);

  /**
   * A logger's handle, or a negated code; {@code name} null means the stream of the client's URL.
   */
  static native long stream(long client, byte[] name);

  /** The caller must have checked that the array holds the fields, the message and the key. */
  static native int log(
      long logger, int severity, long epochNanos, byte[] bytes, int offset, int fieldsLength, int textLength, int keyLength);

  /** The ID for {@link #logComposed}, or 0. {@code end} may be null. See {@link Composition}. */
  static native long registerComposed(int count, long integers, byte[] parts, byte[] end);

  /** The ID of a text that descriptors can share, or 0. */
  static native long registerText(byte[] text);

  /** The caller must have checked that the array holds the values, the request's fields and the key. */
  static native int logComposed(
      long logger, int severity, long epochNanos, long descriptor, byte[] bytes, int offset, int valuesLength, int contextLength, int keyLength);

  /** Counts a call with invalid arguments as refused. */
  static native int countInvalid(long logger);

  static native int renewIdentity(long client);

  static native int flush(long client, long deadlineMillis);

  /** A reply with the code and the numbers of dropped and refused records. */
  static native byte[] flushChecked(long client, long deadlineMillis);

  /** A negative deadline means the configured one. */
  static native int close(long client, long deadlineMillis);

  /** Lines of a name and a number, or null where the client is closed. */
  static native byte[] stats(long client);

  /** Invalidates the handles of a closed client. */
  static native int free(long client);

  /** A reply with the kind, count and message of each pending warning. An empty kind is only for the default channel. */
  static native byte[] warnings(long client);

  /** A reply with the captured records. See {@link LoggedRecord#read}. */
  static native byte[] records(long client);

  /** A reply is a sequence of longs and length-prefixed UTF-8 strings. */
  static ByteBuffer reply(byte[] bytes) {
    return ByteBuffer.wrap(bytes == null ? new byte[0] : bytes);
  }

  static byte[] utf8(String text) {
    return text == null ? new byte[0] : text.getBytes(StandardCharsets.UTF_8);
  }

  static String string(ByteBuffer from) {
    return string(from, (int) from.getLong());
  }

  static String string(ByteBuffer from, int length) {
    byte[] bytes = new byte[length];
    from.get(bytes);
    return new String(bytes, StandardCharsets.UTF_8);
  }
}
