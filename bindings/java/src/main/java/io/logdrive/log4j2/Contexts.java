package io.logdrive.log4j2;

import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.impl.Log4jContextFactory;
import org.apache.logging.log4j.spi.LoggerContextFactory;

/** Finds the context of a configuration. One that was built in code may not know its own. */
final class Contexts {
  private Contexts() {}

  /** Returns null if no known context uses it. */
  static LoggerContext of(Configuration configuration) {
    LoggerContext own = configuration.getLoggerContext();
    if (own != null && own.getConfiguration() == configuration) {
      return own;
    }
    LoggerContextFactory factory = LogManager.getFactory();
    if (factory instanceof Log4jContextFactory) {
      for (LoggerContext each : ((Log4jContextFactory) factory).getSelector().getLoggerContexts()) {
        if (each.getConfiguration() == configuration) {
          return each;
        }
      }
    }
    return own;
  }
}
