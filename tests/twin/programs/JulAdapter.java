import io.logdrive.jul.LogdriveHandler;
import java.io.FileOutputStream;
import java.io.IOException;
import java.text.MessageFormat;
import java.util.Map;
import java.util.logging.FileHandler;
import java.util.logging.Formatter;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import java.util.logging.StreamHandler;

final class JulAdapter implements Program.Adapter {
  /** The log manager's shutdown hook does not close the handlers of an anonymous logger. */
  private final Logger logger = Program.HAS_HOOK ? Logger.getAnonymousLogger() : Logger.getLogger("twin");

  private final Logger noisy = Logger.getLogger("noisy");
  private final Handler handler;

  JulAdapter() throws IOException {
    if (Program.URL == null) {
      handler = new FileHandler("own.log", true);
      handler.setFormatter(new SimpleFormatter());
    } else {
      handler = new LogdriveHandler(Program.URL, Map.of(), null);
    }
    if (Program.OVERRIDE.equals("filter")) {
      handler.setFilter(record -> !textOf(record).contains("card"));
    }
    if (Program.OVERRIDE.equals("formatter")) {
      handler.setFormatter(new MaskingFormatter());
    }
    logger.setUseParentHandlers(false);
    logger.addHandler(handler);
    if (!Program.SECOND.equals("none")) {
      logger.addHandler(new SecondHandler());
    }
    if (!Program.FILTER.equals("none")) {
      logger.setFilter(record -> Program.passesFilter());
    }
    if (Program.LEVEL.equals("debug")) {
      setLevel("debug");
    }
  }

  private static String textOf(LogRecord record) {
    return MessageFormat.format(record.getMessage(), record.getParameters());
  }

  @Override
  public void log(char severity, Program.Text text) {
    Level level = severity == 'D' ? Level.FINE : severity == 'I' ? Level.INFO : Level.SEVERE;
    Throwable thrown = severity == 'E' ? new IllegalStateException(Program.DETAIL) : null;
    switch (Program.ARGUMENT) {
      case "object" -> logger.log(level, "{0}", text);
      case "supplier" -> logger.log(level, thrown, text::toString);
      default -> logger.log(level, text.plain, thrown);
    }
  }

  @Override
  public void setLevel(String level) {
    logger.setLevel(Map.of("debug", Level.FINE, "info", Level.INFO, "warn", Level.WARNING, "error", Level.SEVERE).get(level));
  }

  @Override
  public void close() {
    logger.removeHandler(handler);
    handler.close();
  }

  private static final class SecondHandler extends StreamHandler {
    SecondHandler() throws IOException {
      super(new FileOutputStream("second.log", true), new MaskingFormatter());
      setLevel(Program.SECOND.equals("with_level") ? Level.INFO : Level.ALL);
    }

    @Override
    public synchronized void publish(LogRecord record) {
      super.publish(record);
      flush();
    }
  }

  private static final class MaskingFormatter extends Formatter {
    @Override
    public String format(LogRecord record) {
      return textOf(record).replace("hunter2", "[REDACTED]") + "\n";
    }
  }
}
