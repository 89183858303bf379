package io.logdrive;

import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * For adapters: describes how records are made of constant text and a call's values. The parts of the
 * message come first, and then those of each attribute. It needs the native library.
 */
public final class Composition {
  /** One field per part: a text, a value's index, a shared text's ID, or an attribute's name. */
  private final Fields parts = new Fields();
  /** The constant text since the latest other part. */
  private final StringBuilder pending = new StringBuilder();

  /** By name, the index of the value of each attribute that follows all other parts. */
  private final Map<String, Integer> lastAttributes = new LinkedHashMap<>();

  private final Charset charset;
  private int count;
  private long integers;

  /** The charset is UTF-8 or US-ASCII. */
  public Composition(Charset charset) {
    this.charset = charset;
  }

  /** Registers a long text once for all compositions. Returns its ID, or 0 if there is no room. */
  public static long share(byte[] text) {
    return Native.registerText(text);
  }

  /** Declares the next value that a call passes, and returns its index. */
  public int declare(boolean isInteger) {
    integers |= isInteger ? 1L << count : 0;
    return count++;
  }

  /** Returns the number of declared values. */
  public int count() {
    return count;
  }

  /** Adds constant text. */
  public Composition text(CharSequence text) {
    pending.append(text);
    return this;
  }

  /** Adds the text for which {@link #share} has returned this ID. */
  public Composition shared(long id) {
    endText();
    parts.endNumber(parts.beginUnnamed(), Fields.UNSIGNED, id);
    return this;
  }

  /** Adds a declared value. */
  public Composition value(int index) {
    endText();
    parts.endNumber(parts.beginUnnamed(), Fields.SIGNED, index);
    return this;
  }

  /** Begins an attribute, which gets the parts that follow. */
  public Composition attribute(String name) {
    endText();
    parts.end(parts.beginAttribute(name), Fields.NULL);
    return this;
  }

  /** Declares the next value, a string, as an attribute that follows all other parts, even the end of a line. */
  public void declareLastAttribute(String name) {
    lastAttributes.put(name, declare(false));
  }

  private void endText() {
    if (pending.length() > 0) {
      byte[] bytes = pending.toString().getBytes(charset);
      int field = parts.beginUnnamed();
      parts.append(bytes, 0, bytes.length);
      parts.end(field, Fields.STRING);
      pending.setLength(0);
    }
  }

  /** Returns the ID for {@link Logger#logComposed}, or 0 if the composition is too large or there is no room. */
  public long register() {
    return register(null);
  }

  /**
   * Like {@link #register()}, for a message that is a formatter's line. Also returns 0 if the line ends in a
   * value, which may or may not have a terminator.
   *
   * @param isWritten whether {@link Client#writesLines} holds
   */
  public long registerLine(boolean isWritten) {
    if (pending.length() == 0) {
      return 0;
    }
    String terminator = terminator(pending.toString());
    pending.setLength(pending.length() - terminator.length());
    return register(isWritten ? terminator.getBytes(StandardCharsets.UTF_8) : null);
  }

  /** Returns the line ending of a text, which may be empty. */
  public static String terminator(String text) {
    if (text.endsWith("\r\n")) {
      return "\r\n";
    }
    return text.endsWith("\n") ? "\n" : "";
  }

  private long register(byte[] end) {
    lastAttributes.forEach((name, index) -> attribute(name).value(index));
    endText();
    return Native.registerComposed(count, integers, Arrays.copyOf(parts.bytes, parts.length), end);
  }
}
