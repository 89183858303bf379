package io.logdrive.internal;

import io.logdrive.Lease;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** The header and footer of a framework's formatter. Not public API. */
public final class Margins {
  private static final byte[] NONE = {};
  /** Those of a formatter that has not started yet. */
  static final Margins UNKNOWN = new Margins(() -> NONE, () -> NONE, false);

  private final Supplier<byte[]> header;
  private final Supplier<byte[]> footer;
  private final boolean repeatsHeader;

  /**
   * The suppliers may return null.
   *
   * @param repeatsHeader whether the framework also writes the header when it continues a file
   */
  public Margins(Supplier<byte[]> header, Supplier<byte[]> footer, boolean repeatsHeader) {
    this.header = header;
    this.footer = footer;
    this.repeatsHeader = repeatsHeader;
  }

  /** Returns whether there is a header or footer, and {@link #end} is therefore needed. */
  boolean begin(Lease lease) {
    byte[] first = header(lease::warn);
    byte[] last = footer(lease::warn);
    boolean exists = first.length + last.length > 0;
    if (exists) {
      lease.beginLines(first, last, repeatsHeader);
    }
    return exists;
  }

  void end(Lease lease) {
    lease.endLines(footer(lease::warn));
  }

  byte[] header(Consumer<String> warnings) {
    return bytes(header, warnings);
  }

  byte[] footer(Consumer<String> warnings) {
    return bytes(footer, warnings);
  }

  private static byte[] bytes(Supplier<byte[]> supplier, Consumer<String> warnings) {
    try {
      byte[] bytes = supplier.get();
      return bytes == null ? NONE : bytes;
    } catch (RuntimeException defect) {
      // The records do not depend on it.
      warnings.accept("the formatter cannot make its header or footer: " + Texts.of(defect));
      return NONE;
    }
  }
}
