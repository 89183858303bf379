package io.logdrive.jul;

import io.logdrive.internal.Margins;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.logging.Formatter;
import java.util.logging.Handler;

/** Encodes a formatter's texts as a {@code StreamHandler} does, with one byte order mark per run. */
final class FormatterBytes {
  final Charset charset;

  private final int markBytes;

  /** A null encoding means UTF-8. */
  FormatterBytes(String encoding) {
    charset = encoding == null ? StandardCharsets.UTF_8 : Charset.forName(encoding);
    markBytes = 2 * "a".getBytes(charset).length - "aa".getBytes(charset).length;
  }

  byte[] of(String text) {
    byte[] bytes = text.getBytes(charset);
    return markBytes == 0 || bytes.length == 0 ? bytes : Arrays.copyOfRange(bytes, markBytes, bytes.length);
  }

  Margins margins(Formatter formatter, Handler handler) {
    return new Margins(() -> withMark(formatter.getHead(handler)), () -> of(formatter.getTail(handler)), true);
  }

  private byte[] withMark(String head) {
    return head.isEmpty() ? Arrays.copyOf("a".getBytes(charset), markBytes) : head.getBytes(charset);
  }
}
