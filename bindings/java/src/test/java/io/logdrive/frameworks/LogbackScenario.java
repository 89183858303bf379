package io.logdrive.frameworks;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.joran.JoranConfigurator;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;

final class LogbackScenario extends Scenario {
  private final Logger logger = LoggerFactory.getLogger("shop.Cart");
  private final LoggerContext context = (LoggerContext) LoggerFactory.getILoggerFactory();

  public static void main(String[] arguments) throws Exception {
    new LogbackScenario().run();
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
    MDC.put("trace_id", TRACE_ID);
    logger.warn(text);
  }

  @Override
  void fail(Throwable thrown) {
    logger.error("failed", thrown);
  }

  @Override
  void reload() throws Exception {
    context.reset();
    JoranConfigurator configurator = new JoranConfigurator();
    configurator.setContext(context);
    configurator.doConfigure(System.getProperty("logback.configurationFile"));
  }

  @Override
  void stop() {
    context.stop();
  }
}
