package io.logdrive.internal;

import io.logdrive.Code;
import io.logdrive.Warning;
import java.io.PrintStream;
import java.nio.Buffer;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * Closes a client on a background thread. If the JVM exits meanwhile, a shutdown hook waits for the
 * close, so records have the whole {@code close.deadline} although stopping did not wait for it.
 */
final class Closer {
  /** How long a client with a backlog remains available to a new appender. */
  private static final Duration LINGER = Duration.ofSeconds(5);

  private static final Duration POLL_INTERVAL = Duration.ofMillis(100);

  /**
   * Tomcat's class loader refuses all requests after an undeploy, even for JDK classes. These are
   * the ones that the background threads may not have used by then.
   */
  private static final Class<?>[] PRELOADED = {
    Buffer.class, ByteBuffer.class, CountDownLatch.class, List.class, PrintStream.class, StringBuilder.class,
    System.class, TimeUnit.class, Warning.class
  };

  private final SharedClient shared;
  private final Thread thread = Threads.daemon("logdrive-close", this::run);
  private final Thread hook = Threads.daemon("logdrive-exit", this::finish);
  private volatile boolean isExiting;

  Closer(SharedClient shared) {
    this.shared = shared;
  }

  /** With a backlog this returns at once, unless the JVM is exiting. */
  void start(boolean isFlushed) {
    try {
      Runtime.getRuntime().addShutdownHook(hook);
    } catch (IllegalStateException exiting) {
      isExiting = true;
      close(isFlushed);
      return;
    } catch (SecurityException denied) {
      // The flush of open clients at exit still applies.
    }
    try {
      thread.start();
    } catch (OutOfMemoryError noThreads) {
      run();
    }
    if (isFlushed) {
      // Bounded, because closing also waits for the records of earlier processes.
      join(Backlog.STALL.toMillis());
    }
  }

  private void run() {
    try {
      long start = System.nanoTime();
      boolean isFlushed = false;
      while (!isFlushed && !isExiting && shared.awaits(this) && System.nanoTime() - start < LINGER.toNanos()) {
        isFlushed = shared.client.flush(POLL_INTERVAL) != Code.DEADLINE_EXCEEDED;
      }
      close(isFlushed);
    } finally {
      try {
        Runtime.getRuntime().removeShutdownHook(hook);
      } catch (IllegalStateException | SecurityException runningOrAbsent) {
        // The hook only waits for this thread.
      }
    }
  }

  private void close(boolean isFlushed) {
    if (isFlushed || shared.backlog.outage() == null) {
      if (shared.retire(this)) {
        shared.client.close();
      }
    } else if (!isExiting && shared.retire(this)) {
      // At exit the client stays open instead, for the flush that all open clients share.
      shared.client.close(Duration.ZERO);
    }
  }

  private void finish() {
    isExiting = true;
    join(0);
  }

  private void join(long millis) {
    try {
      thread.join(millis);
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }
}
