package io.logdrive.internal;

import io.logdrive.Client;
import io.logdrive.Code;
import io.logdrive.Stats;
import java.time.Duration;
import java.util.Map;

/**
 * Waits for a client's records only while the destination acknowledges them. Frameworks flush and
 * stop appenders while their other outputs are held up, so a stall must not become theirs.
 */
final class Backlog {
  /** This long without an acknowledgement is a stall. */
  static final Duration STALL = Duration.ofMillis(500);

  /** Time to reconnect before a failed connection counts as an outage. */
  private static final Duration RECONNECT = Duration.ofMillis(100);

  private static final Duration WAIT_MAX = Duration.ofSeconds(2);
  private static final String RECEIVER = "receiver.";
  private static final String LAST_FAILURE = ".last_failure";

  private final Client client;
  /** The delivered count at the last stall or outage. Nobody waits again until it changes. */
  private volatile long stalledAt = -1;

  Backlog(Client client) {
    this.client = client;
  }

  /** Returns false if records remain in the spool. */
  boolean flush() {
    long start = System.nanoTime();
    long movedAt = start;
    long delivered = -1;
    Duration step = Duration.ZERO;
    while (client.flush(step) == Code.DEADLINE_EXCEEDED) {
      Stats stats = client.stats();
      long now = System.nanoTime();
      if (stats.delivered() != delivered) {
        delivered = stats.delivered();
        movedAt = now;
      }
      if (delivered == stalledAt || now - start > WAIT_MAX.toNanos()) {
        return false;
      }
      Duration left = (failures(stats) == null ? STALL : RECONNECT).minusNanos(now - movedAt);
      if (left.toMillis() <= 0) {
        stalledAt = delivered;
        return false;
      }
      // Long steps, because each one also waits for what other threads have logged since.
      step = step.isZero() ? RECONNECT : left;
    }
    return true;
  }

  /** Returns why no receiver can be reached, or null unless connecting has failed. */
  String outage() {
    return failures(client.stats());
  }

  private static String failures(Stats stats) {
    if (stats.value("receivers_connected") > 0) {
      return null;
    }
    StringBuilder reasons = new StringBuilder();
    for (Map.Entry<String, String> text : stats.texts().entrySet()) {
      String name = text.getKey();
      if (name.startsWith(RECEIVER) && name.endsWith(LAST_FAILURE) && !text.getValue().isEmpty()) {
        reasons.append(reasons.length() == 0 ? "" : ", ");
        reasons.append(name, RECEIVER.length(), name.length() - LAST_FAILURE.length());
        reasons.append(": ").append(text.getValue());
      }
    }
    return reasons.length() == 0 ? null : reasons.toString();
  }
}
