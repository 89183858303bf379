package job;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.encoder.PatternLayoutEncoder;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.AppenderBase;
import ch.qos.logback.core.ConsoleAppender;
import org.slf4j.LoggerFactory;

/** Changes the appenders of Logback's root logger. */
final class Appenders {
  static final String CONSOLE = "CONSOLE";
  static final boolean APPENDS_WHEN_STOPPED = false;

  private static final LoggerContext CONTEXT = (LoggerContext) LoggerFactory.getILoggerFactory();
  private static final Logger ROOT = CONTEXT.getLogger(Logger.ROOT_LOGGER_NAME);

  /** The new console masks card numbers. */
  static void replaceConsole() {
    PatternLayoutEncoder encoder = new PatternLayoutEncoder();
    encoder.setContext(CONTEXT);
    encoder.setPattern("%replace(%m){'\\d{16}','****'}%n");
    encoder.start();

    ConsoleAppender<ILoggingEvent> console = new ConsoleAppender<>();
    console.setContext(CONTEXT);
    console.setName(CONSOLE);
    console.setEncoder(encoder);
    console.start();

    // In this order, no poll finds the root logger without a console.
    Appender<ILoggingEvent> previous = ROOT.getAppender(CONSOLE);
    ROOT.addAppender(console);
    ROOT.detachAppender(previous);
  }

  static void clearConsoleFilters() {
    ROOT.getAppender(CONSOLE).clearAllFilters();
  }

  static void stop(String name) {
    ROOT.getAppender(name).stop();
  }

  static void detach(String name) {
    ROOT.detachAppender(name);
  }

  /** Moves an appender behind a wrapper that does not show it. */
  static void hide(String name) {
    Appender<ILoggingEvent> hidden = ROOT.getAppender(name);
    Appender<ILoggingEvent> wrapper =
        new AppenderBase<>() {
          @Override
          protected void append(ILoggingEvent event) {
            hidden.doAppend(event);
          }
        };
    wrapper.start();

    ROOT.addAppender(wrapper);
    detach(name);
  }

  /** Logback stops this appender after those of the root logger. */
  static void addWithSlowStop(Runnable delay) {
    Appender<ILoggingEvent> slow =
        new ConsoleAppender<>() {
          @Override
          public void stop() {
            delay.run();
          }
        };
    CONTEXT.getLogger("slow").addAppender(slow);
  }

  static void stopFramework() {
    CONTEXT.stop();
  }
}
