package io.logdrive;

import io.logdrive.internal.Texts;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CharsetEncoder;
import java.nio.charset.CodingErrorAction;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;

/** A growable, bounded byte array. A buffer that is reused encodes strings without allocating. */
class Utf8Buffer {
  /** Enough for most records. HotSpot takes 50 ns longer to clear an array of 512 bytes. */
  private static final int INITIAL_BYTES = 448;
  /** A larger array is released by {@link #clear}. */
  private static final int RETAINED_BYTES_MAX = 32 << 10;
  /** Beyond this total, only the start of each further name and value is kept. */
  private static final int BYTES_MAX = 8 << 20;

  private static final int OVERFLOW_BYTES_MAX = 4096;
  /** Up to this length, a loop is faster than the JDK's vectorised encoders. */
  private static final int SHORT_CHARS = 40;

  private static final int ENCODER_CHARS_MAX = 4096;
  private static final int BYTES_PER_CHAR_MAX = 3;

  byte[] bytes = new byte[INITIAL_BYTES];
  int length;

  private boolean isReused;
  private CharsetEncoder encoder;
  private CharBuffer input;
  private ByteBuffer output;

  void clear() {
    length = 0;
    isReused = true;
    if (bytes.length > RETAINED_BYTES_MAX) {
      bytes = new byte[INITIAL_BYTES];
      output = null;
    }
  }

  /** Appends UTF-8. An unpaired surrogate becomes {@code ?}. */
  final void append(String text) {
    int chars = text.length();
    if (chars <= SHORT_CHARS) {
      reserve(chars);
      byte[] to = bytes;
      int at = length;
      int bits = 0;
      for (int read = 0; read < chars; read++) {
        char next = text.charAt(read);
        bits |= next;
        to[at + read] = (byte) next;
      }

      boolean isAscii = bits < 0x80;
      if (isAscii) {
        length = at + chars;
        return;
      }
    }

    appendLong(text);
  }

  final void append(CharSequence text) {
    if (text instanceof StringBuilder && usesEncoder(text.length())) {
      ((StringBuilder) text).getChars(0, text.length(), input.array(), 0);
      encode(text.length());
    } else {
      append(Texts.of(text));
    }
  }

  final void append(byte[] from, int offset, int available) {
    int size = Math.min(available, Math.max(BYTES_MAX - length, OVERFLOW_BYTES_MAX));
    reserve(size);
    System.arraycopy(from, offset, bytes, length, size);
    length += size;
  }

  final void reserve(int more) {
    if (bytes.length - length < more) {
      bytes = Arrays.copyOf(bytes, length + Math.max(more, Math.min(length, BYTES_MAX / 4)));
    }
  }

  private void appendLong(String text) {
    if (usesEncoder(text.length())) {
      text.getChars(0, text.length(), input.array(), 0);
      encode(text.length());
    } else {
      byte[] encoded = Texts.clip(text).getBytes(StandardCharsets.UTF_8);
      append(encoded, 0, encoded.length);
    }
  }

  /** Creates the encoder on first use. For a single record it would cost more than it saves. */
  private boolean usesEncoder(int chars) {
    if (isReused && encoder == null) {
      input = CharBuffer.allocate(ENCODER_CHARS_MAX);
      encoder = StandardCharsets.UTF_8.newEncoder().onMalformedInput(CodingErrorAction.REPLACE);
    }
    return isReused && chars <= ENCODER_CHARS_MAX;
  }

  private void encode(int chars) {
    reserve(BYTES_PER_CHAR_MAX * chars);
    if (output == null || output.array() != bytes) {
      output = ByteBuffer.wrap(bytes);
    }

    input.clear().limit(chars);
    output.position(length);
    encoder.reset().encode(input, output, true);
    length = output.position();
  }
}
