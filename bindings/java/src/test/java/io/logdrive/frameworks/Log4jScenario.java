package io.logdrive.frameworks;

import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.Logger;
import org.apache.logging.log4j.ThreadContext;
import org.apache.logging.log4j.core.LoggerContext;

final class Log4jScenario extends Scenario {
  private final Logger logger = LogManager.getLogger("shop.Cart");

  public static void main(String[] arguments) throws Exception {
    new Log4jScenario().run();
  }

  @Override
  void order(int number, String customer) {
    logger.info("order {} for {}", number, customer);
  }

  @Override
  void hidden() {
    logger.debug("hidden");
  }

  @Override
  void warnInTrace(String text) {
    ThreadContext.put("trace_id", TRACE_ID);
    logger.warn(text);
  }

  @Override
  void fail(Throwable thrown) {
    logger.fatal("failed", thrown);
  }

  @Override
  void reload() {
    ((LoggerContext) LogManager.getContext(false)).reconfigure();
  }

  @Override
  void stop() {
    LogManager.shutdown();
  }
}
