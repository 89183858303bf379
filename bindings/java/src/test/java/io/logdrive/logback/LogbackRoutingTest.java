package io.logdrive.logback;

import static org.junit.jupiter.api.Assertions.assertSame;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.encoder.PatternLayoutEncoder;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.OutputStreamAppender;
import java.io.ByteArrayOutputStream;
import org.junit.jupiter.api.Test;

class LogbackRoutingTest {
  private final LoggerContext context = new LoggerContext();

  /** Spring Boot's base.xml has a CONSOLE, and the application may add its own, which masks. */
  @Test
  void theLastAppenderOfANameIsFollowed() {
    addConsole();
    OutputStreamAppender<ILoggingEvent> own = addConsole();

    assertSame(own, new LogbackRouting(context).appender("CONSOLE"));
  }

  private OutputStreamAppender<ILoggingEvent> addConsole() {
    PatternLayoutEncoder encoder = new PatternLayoutEncoder();
    encoder.setContext(context);
    encoder.setPattern("%m%n");
    encoder.start();

    OutputStreamAppender<ILoggingEvent> appender = new OutputStreamAppender<>();
    appender.setContext(context);
    appender.setName("CONSOLE");
    appender.setEncoder(encoder);
    appender.setOutputStream(new ByteArrayOutputStream());
    appender.start();

    context.getLogger(Logger.ROOT_LOGGER_NAME).addAppender(appender);
    return appender;
  }
}
