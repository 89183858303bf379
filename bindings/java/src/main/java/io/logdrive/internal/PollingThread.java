package io.logdrive.internal;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** The one thread that runs the periodic tasks, such as each client's poll for warnings. It ends after the last one. Not API. */
public final class PollingThread {
  public static final long INTERVAL_MILLIS = 500;

  /** The lock of both static fields. */
  private static final List<Runnable> POLLERS = new ArrayList<>();

  private static PollingThread current;

  private final CountDownLatch stopped = new CountDownLatch(1);
  private final Thread thread = new Thread(this::run, "logdrive-warnings");

  private PollingThread() {}

  /** Runs a poller once in each interval, however often it is added. */
  public static void add(Runnable poller) {
    synchronized (POLLERS) {
      if (!POLLERS.contains(poller)) {
        POLLERS.add(poller);
      }
      if (current == null) {
        PollingThread next = new PollingThread();
        current = next.start() ? next : null;
      }
    }
  }

  /** Joins the thread after the last poller, because servers would flag it as a leak. */
  public static void remove(Runnable poller) {
    PollingThread ended = null;
    synchronized (POLLERS) {
      POLLERS.remove(poller);
      if (POLLERS.isEmpty()) {
        ended = current;
        current = null;
      }
    }

    if (ended != null) {
      ended.stop();
    }
  }

  private boolean start() {
    thread.setDaemon(true);
    // The thread can outlive the web application whose loader it would inherit.
    thread.setContextClassLoader(ClassLoader.getSystemClassLoader());

    try {
      thread.start();
      return true;
    } catch (OutOfMemoryError noThreads) {
      System.err.println("logdrive: cannot start a thread; warnings are delayed until the client closes");
      return false;
    }
  }

  private void stop() {
    stopped.countDown();
    try {
      if (thread != Thread.currentThread()) {
        thread.join(INTERVAL_MILLIS);
      }
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }

  private void run() {
    try {
      while (!stopped.await(INTERVAL_MILLIS, TimeUnit.MILLISECONDS)) {
        runPollers();
      }
    } catch (InterruptedException shuttingDown) {
      synchronized (POLLERS) {
        if (current == this) {
          current = null;
        }
      }
    }
  }

  private static void runPollers() {
    Runnable[] pollers;
    synchronized (POLLERS) {
      pollers = POLLERS.toArray(new Runnable[0]);
    }

    for (Runnable poller : pollers) {
      try {
        poller.run();
      } catch (RuntimeException | LinkageError thrown) {
        System.err.println("logdrive: warnings are delayed until the client closes: " + thrown);
        remove(poller);
      }
    }
  }
}
