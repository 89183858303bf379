package io.logdrive.frameworks;

import java.io.FileInputStream;
import java.io.InputStream;
import java.util.logging.Handler;
import java.util.logging.LogManager;
import org.jboss.logging.Logger;
import org.jboss.logging.MDC;

final class JbossScenario extends JulScenario {
  private final Logger facade = Logger.getLogger("shop.Cart");

  public static void main(String[] arguments) throws Exception {
    new JbossScenario().run();
  }

  @Override
  void order(int number, String customer) {
    facade.infof("order %d for %s", number, customer);
  }

  @Override
  void warnInTrace(String text) {
    MDC.put("trace_id", TRACE_ID);
    facade.warn(text);
  }

  @Override
  void fail(Throwable thrown) {
    facade.fatal("failed", thrown);
  }

  @Override
  void reload() throws Exception {
    stop();
    try (InputStream file = new FileInputStream("logging.properties")) {
      LogManager.getLogManager().readConfiguration(file);
    }
  }

  /** This log manager ignores {@code reset}. */
  @Override
  void stop() {
    java.util.logging.Logger root = java.util.logging.Logger.getLogger("");
    for (Handler handler : root.getHandlers()) {
      root.removeHandler(handler);
      handler.close();
    }
  }
}
