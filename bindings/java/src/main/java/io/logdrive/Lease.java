package io.logdrive;

import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/**
 * For adapters: one appender's use of a shared client. The native library decides which appenders
 * share a client and when it closes. This class passes the client's notifications on to them.
 */
public final class Lease {
  /** By the handle of the native client. An entry ends when that client is closed. */
  private static final Map<Long, Holders> HOLDERS = new HashMap<>();

  private final long handle;
  private final Holders holders;
  private final Logger logger;
  private final Consumer<String> warnings;
  private final AtomicBoolean isReleased = new AtomicBoolean();
  private volatile Consumer<String> overrideListener = directives -> {};
  private volatile String obstacle;

  private Lease(long handle, Holders holders, String stream, Consumer<String> warnings) {
    this.handle = handle;
    this.holders = holders;
    this.warnings = warnings;
    logger = (stream == null ? holders.client.logger() : holders.client.stream(stream)).forAdapter();
    holders.leases.add(this);
  }

  /**
   * Shares the client that has these options and room for the stream, or else opens one. Throws like
   * {@link Logdrive#fromEnvironment(Map)} and {@link Client#stream}.
   *
   * @param stream null for the topic of the URL
   * @param runsOn whether the program would run on without the appender. Records then wait in the spool for
   *     a secret that cannot be read, and go to standard error if the native library does not load.
   * @param header with the footer, for the files that recovery starts before {@link #beginLines}
   * @param warnings receives the client's warnings while this is its newest lease
   */
  public static Lease take(
      Map<String, String> options,
      String stream,
      boolean runsOn,
      boolean hasFormatter,
      byte[] header,
      byte[] footer,
      Consumer<String> warnings) {
    if (NativeLibrary.failure() != null) {
      Client client = runsOn ? Logdrive.withoutLibrary(options) : Logdrive.fromEnvironment(options);
      return new Lease(0, new Holders(client), stream, warnings);
    }

    byte[] name = stream == null ? null : stream.getBytes(StandardCharsets.UTF_8);
    long handle =
        Logdrive.handleOf(options, (words, error) -> Native.lease(words, name, runsOn, hasFormatter, header, footer, error));
    try {
      return new Lease(handle, holdersOf(Native.leasedClient(handle)), stream, warnings);
    } catch (RuntimeException closedMeanwhile) {
      Native.release(handle, false);
      throw closedMeanwhile;
    }
  }

  private static Holders holdersOf(long client) {
    synchronized (HOLDERS) {
      return HOLDERS.computeIfAbsent(client, absent -> new Holders(new Client(client)));
    }
  }

  /** Called when the client with this handle has been closed. */
  static void forget(long client) {
    synchronized (HOLDERS) {
      HOLDERS.remove(client);
    }
  }

  /** Returns the shared client. */
  public Client client() {
    return holders.client;
  }

  /** Returns the stream's logger. By default, its calls wait for ring space instead of refusing. */
  public Logger logger() {
    return logger;
  }

  /** Like {@link Client#onLevelOverride}, without affecting the client's other leases. */
  public void onLevelOverride(Consumer<String> listener) {
    overrideListener = listener;
  }

  /** Returns the directives of {@code logdrive level}. They are empty while there are none. */
  public String levelOverride() {
    return holders.client.fetchLevels();
  }

  /** Says which filter hides the temporary level from this appender, or null if none does. */
  public void reportObstacle(String obstacle) {
    this.obstacle = obstacle;
  }

  /** Notes that the framework has this logger. {@code logdrive level} reports rules that match none. */
  public void noteLogger(String name) {
    holders.client.noteLogger(name);
  }

  /** Returns the ordinal of the client's default level, without a temporary one. */
  public int level() {
    return holders.client.ownLevel;
  }

  /** Returns the ordinal of the flight recorder's severity, or a higher number if it is off. */
  public int recorderLevel() {
    return holders.client.recorderLevel;
  }

  /**
   * Writes a formatter's header to the files and streams. A rotation writes both parts.
   *
   * @param repeatsHeader whether a file that has lines gets the header too
   */
  public void beginLines(byte[] header, byte[] footer, boolean repeatsHeader) {
    if (client().writesLines()) {
      warnIfFailed("header", Native.beginLines(Native.leasedClient(handle), header, footer, repeatsHeader));
    }
  }

  /** Writes a formatter's footer to the files and streams, after their records. */
  public void endLines(byte[] footer) {
    if (client().writesLines()) {
      warnIfFailed("footer", Native.endLines(Native.leasedClient(handle), footer));
    }
  }

  /** Passes a warning to this lease's appender. */
  public void warn(String message) {
    warnings.accept(message);
  }

  private void warnIfFailed(String part, byte[] reason) {
    if (reason != null) {
      warn("cannot write the formatter's " + part + ": " + new String(reason, StandardCharsets.UTF_8));
    }
  }

  /** Waits for each destination only while it makes progress. */
  public void flush() {
    if (handle != 0) {
      Native.flushUnlessStalled(handle);
    }
  }

  /**
   * Ends the lease. After the last one, the client closes, in the background if it has a backlog.
   *
   * @param flushes whether to {@link #flush} first
   * @return false if that flush has left records in a spool
   */
  public boolean release(boolean flushes) {
    if (handle == 0 || isReleased.getAndSet(true)) {
      return true;
    }

    // The client stays open, because the exit status decides whether its recorder is shipped.
    boolean staysOpen = holders.client.hasRecorder() && isShuttingDown();
    Code code = Code.of(staysOpen ? Native.flushUnlessStalled(handle) : Native.release(handle, flushes));

    // Before the removal, so that the framework gets the final warnings.
    holders.client.finishIfStopped();
    holders.leases.remove(this);
    return code != Code.DEADLINE_EXCEEDED;
  }

  private static boolean isShuttingDown() {
    try {
      Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
      return false;
    } catch (IllegalStateException shuttingDown) {
      return true;
    }
  }

  /** The leases of one client, oldest first. */
  private static final class Holders {
    final Client client;
    final List<Lease> leases = new CopyOnWriteArrayList<>();
    private volatile boolean hasRefusals;

    Holders(Client client) {
      this.client = client;
      client.useDefaultChannel(this::warn);
      client.onLevelOverride(this::override);
    }

    private void override(String directives) {
      // One appender may take only errors, as long as another takes the rest.
      boolean isReached = false;
      String last = null;
      for (Lease lease : leases) {
        lease.overrideListener.accept(directives);
        last = lease.obstacle;
        isReached |= last == null;
      }
      client.obstacle = isReached ? null : last;
    }

    private void warn(Warning warning) {
      boolean isRefusal = warning.kind().equals("refused");
      // The appender reports the first refusal itself, on the thread that logs.
      boolean isReported = isRefusal && !hasRefusals && warning.count() <= 1;
      hasRefusals |= isRefusal;
      if (isReported) {
        return;
      }

      Object[] current = leases.toArray();
      if (current.length == 0) {
        WarningPoller.STANDARD_ERROR.accept(warning);
      } else {
        ((Lease) current[current.length - 1]).warnings.accept(warning.message());
      }
    }
  }
}
