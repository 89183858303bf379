package io.logdrive;

/** Ships the flight recorders at an uncaught exception, and then does what the JVM would have done. */
final class UncaughtExceptions implements Thread.UncaughtExceptionHandler {
  /** The number of open clients with a recorder. The class guards both fields. */
  private static int clients;

  private static UncaughtExceptions installed;

  private final Thread.UncaughtExceptionHandler previous = Thread.getDefaultUncaughtExceptionHandler();

  private UncaughtExceptions() {}

  static synchronized void watch() {
    clients++;
    if (clients == 1) {
      installed = new UncaughtExceptions();
      Thread.setDefaultUncaughtExceptionHandler(installed);
    }
  }

  /** The handler would keep the classes of an undeployed application loaded. */
  static synchronized void unwatch() {
    clients--;
    if (clients == 0 && Thread.getDefaultUncaughtExceptionHandler() == installed) {
      Thread.setDefaultUncaughtExceptionHandler(installed.previous);
    }
  }

  @Override
  public void uncaughtException(Thread thread, Throwable thrown) {
    Native.dumpForException();
    if (previous != null) {
      previous.uncaughtException(thread, thrown);
    } else {
      System.err.print("Exception in thread \"" + thread.getName() + "\" ");
      thrown.printStackTrace(System.err);
    }
  }
}
