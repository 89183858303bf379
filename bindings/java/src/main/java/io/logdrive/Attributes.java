package io.logdrive;

import io.logdrive.internal.Texts;

/**
 * The key-value pairs of a record: {@code new Attributes().put("user", "ada")}. Reusable, but not
 * thread-safe.
 *
 * <p>A record holds up to 63 attributes; {@code attributes.omitted} counts any others. An
 * underscore is prepended to a name that is empty or starts with the reserved {@code logdrive.}.
 * An unpaired surrogate becomes {@code ?}.
 */
public final class Attributes {
  private static final int COUNT_MAX = 63;

  private final Fields fields = new Fields();
  /** The byte budget of a map, collection or array. With 0, they are sent as strings. */
  private final int nestedBytesMax;
  /** Whether this set was created for {@code format=text} or {@code json}. */
  private final boolean isUntyped;

  /** Null until the set is reused. */
  private FieldCache cache;

  private int count;
  private int omitted;
  private long epochNanos;
  /** Whether Java prints one of the numbers differently than the core would. */
  private boolean hasDecimals;
  /** By attribute index, the string form of numbers such as {@code BigDecimal}. May be null. */
  private String[] decimalTexts;

  /** Creates an empty set. Use {@link Logger#attributes} to keep maps and lists structured. */
  public Attributes() {
    this(0, false);
  }

  Attributes(int nestedBytesMax, boolean isUntyped) {
    this.nestedBytesMax = nestedBytesMax;
    this.isUntyped = isUntyped;
  }

  /** Adds a string attribute. */
  public Attributes put(String name, String value) {
    if (value == null) {
      return put(name, (Object) null);
    }
    if (!admits()) {
      return this;
    }

    if (cache == null) {
      fields.endString(begin(name), value);
    } else {
      cache.putString(fields, count - 1, name, value);
    }
    return this;
  }

  /** Adds an integer attribute. */
  public Attributes put(String name, long value) {
    if (admits()) {
      fields.endNumber(begin(name), Fields.SIGNED, value);
    }
    return this;
  }

  /** Adds a floating-point attribute. */
  public Attributes put(String name, double value) {
    if (isUntyped) {
      return put(name, Double.toString(value));
    }
    if (admits()) {
      fields.endDouble(begin(name), value);
      hasDecimals = true;
    }
    return this;
  }

  /** Adds a boolean attribute. */
  public Attributes put(String name, boolean value) {
    if (admits()) {
      fields.endBoolean(begin(name), value);
    }
    return this;
  }

  /** Adds a binary attribute. The bytes are copied. */
  public Attributes put(String name, byte[] value) {
    return put(name, (Object) value);
  }

  /** Adds any object. If its {@code toString} throws, a placeholder names its class. */
  public Attributes put(String name, Object value) {
    if (value instanceof String) {
      return put(name, (String) value);
    }
    if (value instanceof Double) {
      return put(name, ((Double) value).doubleValue());
    }
    if (!admits()) {
      return this;
    }

    if (value instanceof Number && !Values.isInteger(value)) {
      putDecimal(begin(name), value);
    } else if (nestedBytesMax > 0 && !(value instanceof Number) && Values.isNested(value)) {
      Values.endNested(fields, begin(name), value, nestedBytesMax);
    } else {
      Values.endScalar(fields, begin(name), value);
    }
    return this;
  }

  /** Sets the event time, in nanoseconds since the epoch. The default, 0, is the time of the call. */
  public Attributes time(long epochNanos) {
    this.epochNanos = epochNanos;
    return this;
  }

  /** For adapters, if {@link Client#writesLines} holds: the line is exactly the message and then {@code terminator}. */
  public Attributes markAsLine(String terminator) {
    if (admits()) {
      fields.endString(fields.begin("logdrive.end"), terminator);
    }
    return this;
  }

  /** Like {@link #markAsLine}, but files and streams get these bytes in place of the message. */
  public Attributes putLine(byte[] line) {
    if (admits()) {
      int field = fields.begin("logdrive.line");
      fields.append(line, 0, line.length);
      fields.end(field, Fields.STRING);
    }
    return markAsLine("");
  }

  /**
   * For adapters whose client has a flight recorder: the later attributes are not sent, and only
   * identify the event's request.
   */
  public Attributes beginContext() {
    if (admits()) {
      fields.endString(fields.begin("logdrive.context"), "");
    }
    return this;
  }

  /** For adapters: returns the index of the next attribute, for {@link #removeReplaced}. */
  public int size() {
    return count;
  }

  /** For adapters: of the attributes from {@code start} to before {@code end}, removes those whose name recurs after them. */
  public void removeReplaced(int start, int end) {
    if (start == end || end == count) {
      return;
    }

    int field = offsetOf(start);
    int later = offsetOf(end);
    for (int index = start; field < later; ) {
      int next = Fields.next(fields.bytes, field);
      if (Fields.isNameAmong(fields.bytes, field, fields.bytes, later, fields.length)) {
        remove(index, field, next);
        later -= next - field;
      } else {
        index++;
        field = next;
      }
    }
  }

  /** Removes all attributes and the event time. */
  public Attributes clear() {
    if (cache == null) {
      cache = new FieldCache();
    }
    fields.clear();
    count = 0;
    omitted = 0;
    epochNanos = 0;
    hasDecimals = false;
    decimalTexts = null;
    return this;
  }

  /** Appends the message and the key, so that one array crosses JNI, and removes them again. */
  Code log(Logger logger, Severity severity, String key, CharSequence text, byte[] binary, int offset, int length) {
    Fields out = fieldsFor(logger);
    int before = out.length;
    appendOmitted(out);
    int fieldsEnd = out.length;

    if (text == null) {
      out.append(binary, offset, length);
    } else {
      out.append(text);
    }
    int textEnd = out.length;

    if (key != null) {
      out.append(key);
    }
    int keyLength = key == null ? Native.NO_KEY : out.length - textEnd;

    out.length = before;
    return logger.write(severity, epochNanos, out.bytes, 0, fieldsEnd, textEnd - fieldsEnd, keyLength);
  }

  /** Lends the room behind the fields to a call of {@link Logger#route}. The strings may be null. */
  int route(Logger logger, Severity severity, String loggerName, String template) {
    int start = fields.length;
    fields.append(loggerName == null ? "" : loggerName);
    int nameLength = fields.length - start;
    fields.append(template == null ? "" : template);
    int length = fields.length - start;
    fields.length = start;
    return logger.route(severity, fields.bytes, start, nameLength, length);
  }

  long time() {
    return epochNanos;
  }

  void copyTo(Utf8Buffer out) {
    if (fields.length > 0) {
      out.append(fields.bytes, 0, fields.length);
    }
  }

  /** Returns {@code bound} with these attributes added. */
  BoundFields addTo(BoundFields bound, Logger logger) {
    Fields out = fieldsFor(logger);
    int before = out.length;
    appendOmitted(out);
    BoundFields merged = bound.with(out);
    out.length = before;
    return merged;
  }

  private Fields fieldsFor(Logger logger) {
    return hasDecimals && !logger.sendsTypes() ? fields.untyped(decimalTexts) : fields;
  }

  private void appendOmitted(Fields out) {
    if (omitted > 0) {
      out.endString(out.begin("attributes.omitted"), Integer.toString(omitted));
    }
  }

  private void putDecimal(int field, Object number) {
    if (isUntyped) {
      fields.endString(field, Texts.of(number));
      return;
    }

    Values.endScalar(fields, field, number);
    hasDecimals = true;
    if (decimalTexts == null) {
      decimalTexts = new String[COUNT_MAX];
    }
    decimalTexts[count - 1] = Texts.of(number);
  }

  private int offsetOf(int index) {
    int field = 0;
    for (int at = 0; at < index; at++) {
      field = Fields.next(fields.bytes, field);
    }
    return field;
  }

  /** Removes the attribute {@code index}, whose bytes are from {@code field} to before {@code next}. */
  private void remove(int index, int field, int next) {
    System.arraycopy(fields.bytes, next, fields.bytes, field, fields.length - next);
    fields.length -= next - field;
    count--;

    if (decimalTexts != null) {
      System.arraycopy(decimalTexts, index + 1, decimalTexts, index, count - index);
      decimalTexts[count] = null;
    }
  }

  private boolean admits() {
    if (count >= COUNT_MAX) {
      omitted++;
      return false;
    }
    count++;
    return true;
  }

  private int begin(String name) {
    return cache == null ? fields.beginAttribute(name) : cache.begin(fields, count - 1, name);
  }
}
