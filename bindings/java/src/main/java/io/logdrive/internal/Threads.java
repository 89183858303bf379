package io.logdrive.internal;

/** Creates the binding's threads. Not public API. */
public final class Threads {
  private Threads() {}

  /**
   * Returns an unstarted daemon thread. It can outlive the web application that caused it, so it
   * does not inherit that application's context class loader.
   */
  public static Thread daemon(String name, Runnable task) {
    Thread thread = new Thread(task, name);
    thread.setDaemon(true);
    try {
      thread.setContextClassLoader(ClassLoader.getSystemClassLoader());
    } catch (SecurityException denied) {
      // The inherited loader works too, but is retained for longer.
    }
    return thread;
  }
}
