package io.logdrive.internal;

import io.logdrive.Client;
import io.logdrive.Code;
import io.logdrive.Logdrive;
import io.logdrive.LogdriveException;
import io.logdrive.Logger;
import io.logdrive.Warning;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/**
 * The client of all appenders with the same URL and options. After its last lease ends it remains
 * available until its {@link Closer} retires it, so a reload during an outage opens no second one.
 */
final class SharedClient {
  /** Also the lock for {@link #leases} and {@link #closer}. */
  private static final List<SharedClient> OPEN = new ArrayList<>();

  final Client client;
  final Backlog backlog;

  private final String url;
  private final Map<String, String> options;
  private final Deque<Lease> leases = new ArrayDeque<>();
  private final List<FrameworkLevels> controlled = new CopyOnWriteArrayList<>();
  /** The newest lease's channel, so that each warning is reported once. */
  private volatile Consumer<String> warnings;
  /** Null while there are leases. */
  private Closer closer;

  private volatile boolean hasRefusals;

  private SharedClient(String url, Map<String, String> options, Consumer<String> warnings) {
    this.url = url;
    this.options = options;
    this.warnings = warnings;
    client = url == null ? Logdrive.fromEnvironment(options) : Logdrive.open(url, options);
    client.onWarning(this::warn);
    client.onLevelOverride(directives -> controlled.forEach(levels -> levels.apply(directives)));
    backlog = new Backlog(client);
  }

  /** Opens a client only if none with these settings has room for the stream. */
  static Lease lease(String url, Map<String, String> options, String stream, Consumer<String> warnings) {
    synchronized (OPEN) {
      for (SharedClient shared : OPEN) {
        Lease lease = shared.serves(url, options) ? shared.tryLease(stream, warnings) : null;
        if (lease != null) {
          return lease;
        }
      }
      SharedClient shared = new SharedClient(url, options, warnings);
      try {
        Lease lease = shared.newLease(stream, warnings);
        // Each test reads only the records of its own appender.
        if (!String.valueOf(url == null ? System.getenv("LOGDRIVE_URL") : url).startsWith("memory:")) {
          OPEN.add(shared);
        }
        return lease;
      } catch (RuntimeException refused) {
        shared.client.close(Duration.ZERO);
        throw refused;
      }
    }
  }

  /** The application can close the client through an appender's {@code client()}. */
  private boolean serves(String url, Map<String, String> options) {
    return Objects.equals(this.url, url) && this.options.equals(options) && client.flush(Duration.ZERO) != Code.CLOSED;
  }

  private Lease tryLease(String stream, Consumer<String> warnings) {
    try {
      return newLease(stream, warnings);
    } catch (LogdriveException refused) {
      if (refused.code() == Code.TOO_MANY_STREAMS) {
        return null;
      }
      throw refused;
    }
  }

  private Lease newLease(String stream, Consumer<String> channel) {
    Lease lease = new Lease(stream == null || stream.isEmpty() ? client.logger() : client.stream(stream), channel);
    leases.add(lease);
    warnings = channel;
    closer = null;
    return lease;
  }

  private void warn(Warning warning) {
    boolean isRefusal = warning.kind().equals("refused");
    // The appender reports the first refusal itself, on the thread that logs.
    if (!isRefusal || hasRefusals || warning.count() > 1) {
      warnings.accept(warning.message());
    }
    hasRefusals |= isRefusal;
  }

  /** Returns false if the client was leased again after this closer was created. */
  boolean awaits(Closer candidate) {
    synchronized (OPEN) {
      return closer == candidate;
    }
  }

  /** Prevents further leases. Returns whether the caller must close the client. */
  boolean retire(Closer candidate) {
    synchronized (OPEN) {
      if (closer == candidate) {
        OPEN.remove(this);
      }
      return closer == candidate;
    }
  }

  /** One appender's use of the client. */
  final class Lease {
    final SharedClient shared = SharedClient.this;
    final Logger logger;
    private final Consumer<String> channel;
    private final AtomicReference<FrameworkLevels> levels = new AtomicReference<>();

    private Lease(Logger logger, Consumer<String> channel) {
      this.logger = logger;
      this.channel = channel;
    }

    /** Replaces the levels that this lease controls. Null stands for none. */
    void control(FrameworkLevels next) {
      FrameworkLevels previous = levels.getAndSet(next);
      if (previous != null) {
        controlled.remove(previous);
        previous.close();
      }
      if (next != null) {
        controlled.add(next);
      }
    }

    /** Ends the lease, and closes the client after the last one. */
    void release(boolean isFlushed) {
      control(null);
      Closer last;
      synchronized (OPEN) {
        if (!leases.remove(this)) {
          return;
        }
        if (!leases.isEmpty()) {
          warnings = leases.getLast().channel;
          return;
        }
        if (!isFlushed) {
          // The framework is stopped, and perhaps undeployed, before the final warnings are due.
          warnings = message -> System.err.println("logdrive: " + message);
        }
        last = closer = new Closer(shared);
      }
      last.start(isFlushed);
    }
  }
}
