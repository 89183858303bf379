import io.logdrive.jul.LogdriveHandler;
import java.io.IOException;
import java.util.Map;
import java.util.logging.FileHandler;
import java.util.logging.Formatter;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;

final class JulAdapter implements Program.Adapter {
  /** The log manager's shutdown hook does not close the handlers of an anonymous logger. */
  private final Logger logger = Program.HAS_HOOK ? Logger.getAnonymousLogger() : Logger.getLogger("twin");

  private final Handler handler;

  JulAdapter() throws IOException {
    if (Program.URL == null) {
      handler = new FileHandler("own.log", true);
      handler.setFormatter(new SimpleFormatter());
    } else {
      handler = new LogdriveHandler(Program.URL, Map.of(), null);
    }
    if (Program.OVERRIDE.equals("filter")) {
      handler.setFilter(record -> !record.getMessage().contains("card"));
    }
    if (Program.OVERRIDE.equals("formatter")) {
      handler.setFormatter(new MaskingFormatter());
    }
    logger.setUseParentHandlers(false);
    logger.addHandler(handler);
  }

  @Override
  public void log(char severity, String text) {
    switch (severity) {
      case 'D' -> logger.fine(text);
      case 'I' -> logger.info(text);
      default -> logger.log(Level.SEVERE, text, new IllegalStateException(Program.DETAIL));
    }
  }

  @Override
  public void close() {
    logger.removeHandler(handler);
    handler.close();
  }

  private static final class MaskingFormatter extends Formatter {
    @Override
    public String format(LogRecord record) {
      return record.getMessage().replace("hunter2", "[REDACTED]") + "\n";
    }
  }
}
