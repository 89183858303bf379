import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.encoder.PatternLayoutEncoder;
import ch.qos.logback.classic.filter.ThresholdFilter;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.turbo.TurboFilter;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.FileAppender;
import ch.qos.logback.core.filter.Filter;
import ch.qos.logback.core.spi.FilterReply;
import io.logdrive.logback.LogdriveAppender;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;
import org.slf4j.Marker;

final class LogbackAdapter implements Program.Adapter {
  private final LoggerContext context = (LoggerContext) LoggerFactory.getILoggerFactory();
  private final Logger logger = context.getLogger("twin");

  LogbackAdapter() {
    Appender<ILoggingEvent> appender = Program.URL == null ? fileAppender("own.log", sinkPattern()) : logdriveAppender();
    if (Program.OVERRIDE.equals("filter")) {
      appender.addFilter(new NoCards());
    }
    appender.setContext(context);
    appender.start();
    setLevel(Program.LEVEL);
    logger.setAdditive(false);
    logger.addAppender(appender);
    if (!Program.SECOND.equals("none")) {
      logger.addAppender(secondAppender());
    }
    if (!Program.FILTER.equals("none")) {
      TurboFilter filter = new CountingFilter();
      filter.start();
      context.addTurboFilter(filter);
    }
    context.getLogger("noisy").addAppender(appender);
  }

  private Appender<ILoggingEvent> secondAppender() {
    Appender<ILoggingEvent> appender = fileAppender("second.log", "%level %logger %msg %mdc%nopex%n");
    if (Program.SECOND.equals("with_level")) {
      ThresholdFilter threshold = new ThresholdFilter();
      threshold.setLevel("INFO");
      threshold.start();
      appender.addFilter(threshold);
    }
    appender.setName("second");
    appender.setContext(context);
    appender.start();
    return appender;
  }

  private Appender<ILoggingEvent> fileAppender(String path, String pattern) {
    FileAppender<ILoggingEvent> appender = new FileAppender<>();
    appender.setFile(path);
    appender.setEncoder(encoder(pattern));
    return appender;
  }

  private Appender<ILoggingEvent> logdriveAppender() {
    LogdriveAppender appender = new LogdriveAppender();
    appender.setUrl(Program.URL);
    if (Program.OVERRIDE.equals("formatter")) {
      appender.setEncoder(encoder(sinkPattern()));
    }
    return appender;
  }

  private static String sinkPattern() {
    return Program.OVERRIDE.equals("formatter") ? "%replace(%msg){'hunter2','[REDACTED]'}%nopex%n" : "%msg%n";
  }

  private PatternLayoutEncoder encoder(String pattern) {
    PatternLayoutEncoder encoder = new PatternLayoutEncoder();
    encoder.setContext(context);
    encoder.setPattern(pattern);
    encoder.start();
    return encoder;
  }

  @Override
  public void log(char severity, Program.Text text) {
    MDC.put("detail", Program.DETAIL);
    var level =
        switch (severity) {
          case 'D' -> org.slf4j.event.Level.DEBUG;
          case 'I' -> org.slf4j.event.Level.INFO;
          default -> org.slf4j.event.Level.ERROR;
        };
    switch (Program.ARGUMENT) {
      case "object" -> logPlainly(severity, text);
      case "supplier" -> {
        if (logger.isEnabledForLevel(level)) {
          logPlainly(severity, text.toString());
        }
      }
      case "fluent" -> logger.atLevel(level).addArgument(() -> text.toString()).log("{}");
      default -> logPlainly(severity, text.plain);
    }
  }

  private void logPlainly(char severity, Object argument) {
    switch (severity) {
      case 'D' -> logger.debug("{}", argument);
      case 'I' -> logger.info("{}", argument);
      default -> logger.error("{}", argument, new IllegalStateException(Program.DETAIL));
    }
  }

  @Override
  public void setLevel(String level) {
    logger.setLevel(Level.toLevel(level));
  }

  @Override
  public void close() {
    context.stop();
  }

  private static final class CountingFilter extends TurboFilter {
    @Override
    public FilterReply decide(Marker marker, Logger logger, Level level, String format, Object[] arguments, Throwable thrown) {
      return Program.passesFilter() ? FilterReply.NEUTRAL : FilterReply.DENY;
    }
  }

  private static final class NoCards extends Filter<ILoggingEvent> {
    @Override
    public FilterReply decide(ILoggingEvent event) {
      return event.getFormattedMessage().contains("card") ? FilterReply.DENY : FilterReply.NEUTRAL;
    }
  }
}
