package io.logdrive.frameworks;

import java.io.BufferedReader;
import java.io.InputStreamReader;

/** An application that knows nothing of logdrive. Subclasses use their framework's oldest API. */
abstract class Scenario {
  static final String TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736";
  static final String CARD = "4111111111111111";
  static final int ORDERS = 10;

  abstract void order(int number, String customer);

  abstract void hidden();

  abstract void warnInTrace(String text);

  abstract void fail(Throwable thrown);

  /** Does nothing if the framework has no flush. */
  void flush() {}

  abstract void reload() throws Exception;

  abstract void stop();

  /** Waits for a line before each round, so that the test can change the receiver's state. */
  final void run() throws Exception {
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
    order(0, "start");
    for (int round = 1; round <= 2; round++) {
      System.out.println("before round " + round);
      input.readLine();
      for (int number = 0; number < ORDERS; number++) {
        order(100 * round + number, "Zoë");
        flush();
      }
      hidden();
      Thread worker = new Thread(() -> warnInTrace("card " + CARD + "\ndeclined"), "worker " + round);
      worker.start();
      worker.join();
      reload();
      fail(new IllegalStateException("round " + round, new java.io.IOException("root cause")));
    }
    stop();
    System.out.println("stopped");
    input.readLine();
  }
}
