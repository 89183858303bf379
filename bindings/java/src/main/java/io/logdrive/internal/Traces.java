package io.logdrive.internal;

import java.nio.charset.Charset;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;

/**
 * The stack traces that have recurred in an appender's events.
 *
 * @param <E> the event type
 */
final class Traces<E> {
  private static final int COUNT_MAX = 256;
  private static final int CHARS_MAX = 64 << 10;
  private static final int SEEN_MAX = 256;

  private final EventReader<E> reader;
  private final Function<E, String> printer;
  private final Charset charset;
  /** By structure. Empty for one whose text cannot be reused. */
  private final Map<List<Object>, Optional<Trace>> known = new ConcurrentHashMap<>();
  /** The hashes of those that have occurred once. Written without a lock: a lost one only delays its trace. */
  private final int[] seen = new int[SEEN_MAX];

  Traces(EventReader<E> reader, Function<E, String> printer, Charset charset) {
    this.reader = reader;
    this.printer = printer;
    this.charset = charset;
  }

  /** Fills {@code chain} and returns the event's trace, or returns null if the framework has to print it. */
  Trace find(E event, ThrownChain chain) {
    try {
      return reader.addThrown(event, chain) ? findOrAdd(event, chain) : null;
    } catch (Throwable defect) {
      // A method of the throwable has failed, which the usual path reports.
      Texts.rethrowIfFatal(defect);
      return null;
    }
  }

  private Trace findOrAdd(E event, ThrownChain chain) {
    Optional<Trace> trace = known.get(chain.structure);
    if (trace != null) {
      return trace.orElse(null);
    }

    int hash = chain.structure.hashCode();
    int slot = hash & (SEEN_MAX - 1);
    // Logback prints a missing message as "null", which would pass for the place of such a message.
    if (seen[slot] != hash || known.size() >= COUNT_MAX || chain.messages.contains("null")) {
      seen[slot] = hash;
      return null;
    }

    String printed = printer.apply(event);
    Trace added = printed.length() > CHARS_MAX ? null : Trace.of(chain, printed, charset);
    known.putIfAbsent(chain.structure, Optional.ofNullable(added));
    return added;
  }
}
