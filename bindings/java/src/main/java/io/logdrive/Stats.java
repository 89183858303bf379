package io.logdrive;

import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * A snapshot of a client's metrics. For a closed client, it has only {@link #lostTotal}. Without
 * the native library, it has only the refused records.
 *
 * <p>In every snapshot, even under load, {@code accepted + adopted_stored = delivered +
 * unconfirmed + dropped + damaged + stored}. The {@code adopted_*} metrics count records recovered
 * from earlier processes.
 */
public final class Stats {
  private final String instance;
  private final Map<String, Long> values;
  private final Map<String, String> texts;
  private final long lostTotal;

  /**
   * The instance as the first line, then on each a name with a number behind a space, or a text
   * behind {@code =}.
   */
  Stats(byte[] text) {
    String[] lines = new String(text, StandardCharsets.UTF_8).split("\n");
    Map<String, Long> numbers = new LinkedHashMap<>();
    Map<String, String> sentences = new LinkedHashMap<>();
    for (int at = 1; at < lines.length; at++) {
      String line = lines[at];
      int equals = line.indexOf('=');
      if (equals >= 0) {
        sentences.put(line.substring(0, equals), line.substring(equals + 1));
      } else {
        int space = line.lastIndexOf(' ');
        numbers.put(line.substring(0, space), Long.parseUnsignedLong(line.substring(space + 1)));
      }
    }

    instance = lines[0];
    values = Collections.unmodifiableMap(numbers);
    texts = Collections.unmodifiableMap(sentences);
    lostTotal = value("lost_total");
  }

  /** The snapshot of a closed client, which must not pass for one without losses. */
  Stats(long lostTotal) {
    instance = "";
    values = Collections.emptyMap();
    texts = Collections.emptyMap();
    this.lostTotal = lostTotal;
  }

  /** Returns the client's ID for {@code logdrive verify --expect}: 32 hexadecimal digits. */
  public String instance() {
    return instance;
  }

  /** Returns the number of accepted records that have been read from the ring buffers. */
  public long accepted() {
    return value("accepted");
  }

  /** Returns the number of refused records. See {@code refused.<reason>} in {@link #values}. */
  public long refused() {
    return value("refused");
  }

  /** Returns the number of acknowledged records. */
  public long delivered() {
    return value("delivered");
  }

  /**
   * Returns the number of accepted records that were lost for any reason, including those that
   * earlier runs have left. A truncated ring file counts as one. Refused calls are not included.
   */
  public long lostTotal() {
    return lostTotal;
  }

  /** Returns the part of {@link #lostTotal} that is counted in {@code dropped.<reason>}. */
  public long dropped() {
    return value("dropped");
  }

  /** Returns the backlog of unacknowledged records, including recovered ones. */
  public long stored() {
    return value("stored");
  }

  /** Returns a metric by name, or 0 if there is none. */
  public long value(String name) {
    return values.getOrDefault(name, 0L);
  }

  /**
   * Returns all numeric metrics, with booleans as 0 or 1. If {@code spool_memory_mode} or {@code
   * arena_is_private} is 1, a crash would lose records.
   */
  public Map<String, Long> values() {
    return values;
  }

  /** Returns the string values, such as {@code receiver.<address>.last_failure}. */
  public Map<String, String> texts() {
    return texts;
  }

  @Override
  public String toString() {
    return instance + " " + values;
  }
}
