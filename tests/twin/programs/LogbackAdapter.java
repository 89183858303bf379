import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.encoder.PatternLayoutEncoder;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.FileAppender;
import ch.qos.logback.core.filter.Filter;
import ch.qos.logback.core.spi.FilterReply;
import io.logdrive.logback.LogdriveAppender;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;

final class LogbackAdapter implements Program.Adapter {
  private final LoggerContext context = (LoggerContext) LoggerFactory.getILoggerFactory();
  private final Logger logger = context.getLogger("twin");

  LogbackAdapter() {
    Appender<ILoggingEvent> appender = Program.URL == null ? fileAppender() : logdriveAppender();
    if (Program.OVERRIDE.equals("filter")) {
      appender.addFilter(new NoCards());
    }
    appender.setContext(context);
    appender.start();
    logger.setLevel(Level.INFO);
    logger.setAdditive(false);
    logger.addAppender(appender);
  }

  private Appender<ILoggingEvent> fileAppender() {
    FileAppender<ILoggingEvent> appender = new FileAppender<>();
    appender.setFile("own.log");
    appender.setEncoder(encoder());
    return appender;
  }

  private Appender<ILoggingEvent> logdriveAppender() {
    LogdriveAppender appender = new LogdriveAppender();
    appender.setUrl(Program.URL);
    if (Program.OVERRIDE.equals("formatter")) {
      appender.setEncoder(encoder());
    }
    return appender;
  }

  private PatternLayoutEncoder encoder() {
    boolean masks = Program.OVERRIDE.equals("formatter");
    PatternLayoutEncoder encoder = new PatternLayoutEncoder();
    encoder.setContext(context);
    encoder.setPattern(masks ? "%replace(%msg){'hunter2','[REDACTED]'}%nopex%n" : "%msg%n");
    encoder.start();
    return encoder;
  }

  @Override
  public void log(char severity, String text) {
    MDC.put("detail", Program.DETAIL);
    switch (severity) {
      case 'D' -> logger.debug("{}", text);
      case 'I' -> logger.info("{}", text);
      default -> logger.error(text, new IllegalStateException(Program.DETAIL));
    }
  }

  @Override
  public void close() {
    context.stop();
  }

  private static final class NoCards extends Filter<ILoggingEvent> {
    @Override
    public FilterReply decide(ILoggingEvent event) {
      return event.getFormattedMessage().contains("card") ? FilterReply.DENY : FilterReply.NEUTRAL;
    }
  }
}
