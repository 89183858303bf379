package io.logdrive.internal;

import io.logdrive.Composition;
import io.logdrive.RawValues;
import java.nio.charset.Charset;
import java.util.ArrayList;
import java.util.List;

/** The text of a recurring stack trace, as the framework has printed it, with gaps for its messages. */
final class Trace {
  /** A shorter piece is part of each descriptor. */
  private static final int SHARED_CHARS_MIN = 128;

  /** One more than the messages. */
  private final List<Piece> pieces = new ArrayList<>();
  /** Kept apart, because it may end the line. */
  private final String terminator;

  /** It is constant text, a shared text, or, if there is no room for that, a value of each call. */
  private static final class Piece {
    final String text;
    final long id;
    final byte[] value;

    Piece(String given, Charset charset) {
      byte[] bytes = given.length() < SHARED_CHARS_MIN ? null : given.getBytes(charset);
      text = bytes == null ? given : null;
      id = bytes == null ? 0 : Composition.share(bytes);
      value = id == 0 ? bytes : null;
    }
  }

  private Trace(List<String> texts, String last, Charset charset) {
    terminator = Composition.terminator(last);
    for (String text : texts) {
      pieces.add(new Piece(text, charset));
    }
    pieces.add(new Piece(last.substring(0, last.length() - terminator.length()), charset));
  }

  /** Returns null unless {@code printed} has each of the chain's messages in turn, on a line behind its class. */
  static Trace of(ThrownChain chain, String printed, Charset charset) {
    List<String> texts = new ArrayList<>();
    int start = 0;
    for (int at = 0; at < chain.messages.size(); at++) {
      String caption = chain.types.get(at) + ": ";
      String message = chain.messages.get(at);
      int found = printed.indexOf(caption, start);
      int gap = found + caption.length();
      if (found < 0 || !printed.startsWith(message + System.lineSeparator(), gap)) {
        return null;
      }

      texts.add(printed.substring(start, gap));
      start = gap + message.length();
    }
    return new Trace(texts, printed.substring(start), charset);
  }

  /** Declares the values that {@link #pack} adds, and returns the index of the first. The messages come first. */
  int declare(Composition out) {
    int first = out.count();
    for (int at = 1; at < pieces.size(); at++) {
      out.declare(false);
    }
    for (Piece piece : pieces) {
      if (piece.value != null) {
        out.declare(false);
      }
    }
    return first;
  }

  /** Adds the parts. {@code first} is the result of {@link #declare}. */
  void describe(int first, Composition out) {
    int unshared = first + pieces.size() - 1;
    for (int at = 0; at < pieces.size(); at++) {
      Piece piece = pieces.get(at);
      if (at > 0) {
        out.value(first + at - 1);
      }

      if (piece.text != null) {
        out.text(piece.text);
      } else if (piece.value == null) {
        out.shared(piece.id);
      } else {
        out.value(unshared);
        unshared++;
      }
    }
    out.text(terminator);
  }

  void pack(ThrownChain chain, RawValues out) {
    for (String message : chain.messages) {
      out.add(message);
    }
    for (Piece piece : pieces) {
      if (piece.value != null) {
        out.add(piece.value, piece.value.length);
      }
    }
  }
}
