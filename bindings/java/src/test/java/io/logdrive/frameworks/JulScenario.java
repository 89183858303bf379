package io.logdrive.frameworks;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.logging.Formatter;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogManager;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** Public, because log managers instantiate its formatters. */
public class JulScenario extends Scenario {
  private Logger logger = Logger.getLogger("shop.Cart");

  public static void main(String[] arguments) throws Exception {
    new JulScenario().run();
  }

  @Override
  void order(int number, String customer) {
    logger.log(Level.INFO, "order {0} for {1}", new Object[] {number, customer});
  }

  @Override
  void hidden() {
    logger.fine("hidden");
  }

  @Override
  void warnInTrace(String text) {
    logger.warning(text);
  }

  @Override
  void fail(Throwable thrown) {
    logger.log(Level.SEVERE, "failed", thrown);
  }

  @Override
  void flush() {
    for (Handler handler : Logger.getLogger("").getHandlers()) {
      handler.flush();
    }
  }

  @Override
  void reload() throws Exception {
    stop();
    LogManager.getLogManager().readConfiguration();
    // JULI starts a new hierarchy of loggers.
    logger = Logger.getLogger("shop.Cart");
  }

  @Override
  void stop() {
    LogManager.getLogManager().reset();
  }

  /** The columns of the other frameworks' patterns. JUL has no line number or context. */
  public static final class Columns extends Formatter {
    @Override
    public String format(LogRecord record) {
      StringWriter trace = new StringWriter();
      if (record.getThrown() != null) {
        record.getThrown().printStackTrace(new PrintWriter(trace, true));
      }
      return String.format(
          "%tF %<tT.%<tL|%s|%s|%s|%s.%s||||%s|%s<end>%n",
          record.getMillis(), record.getLevel(), record.getLoggerName(), Thread.currentThread().getName(),
          record.getSourceClassName(), record.getSourceMethodName(), formatMessage(record), trace);
    }
  }

  /** Hides card numbers and throwables. */
  public static final class Masking extends Formatter {
    @Override
    public String format(LogRecord record) {
      return formatMessage(record).replaceAll("\\d{12}", "****") + "<end>\n";
    }
  }
}
