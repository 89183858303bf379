package job;

import java.util.concurrent.TimeUnit;
import org.apache.logging.log4j.core.Appender;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.appender.AbstractAppender;
import org.apache.logging.log4j.core.appender.ConsoleAppender;
import org.apache.logging.log4j.core.config.AppenderControl;
import org.apache.logging.log4j.core.config.LoggerConfig;
import org.apache.logging.log4j.core.filter.Filterable;
import org.apache.logging.log4j.core.layout.PatternLayout;

/** Changes the appenders of Log4j's root logger. */
final class Appenders {
  static final String CONSOLE = "Console";
  static final boolean APPENDS_WHEN_STOPPED = true;

  private static final LoggerContext CONTEXT = LoggerContext.getContext(false);

  /** The new console masks card numbers. The configuration keeps the first under that name. */
  static void replaceConsole() {
    PatternLayout layout = PatternLayout.newBuilder().withPattern("%replace{%m}{\\d{16}}{****}%n").build();
    Appender console = ConsoleAppender.newBuilder().setName(CONSOLE).setLayout(layout).build();
    console.start();
    CONTEXT.getConfiguration().addAppender(console);

    detach(CONSOLE);
    root().addAppender(console, null, null);
  }

  static void clearConsoleFilters() {
    Filterable console = (Filterable) root().getAppenders().get(CONSOLE);
    console.removeFilter(console.getFilter());
  }

  static void stop(String name) {
    root().getAppenders().get(name).stop();
  }

  static void detach(String name) {
    root().removeAppender(name);
  }

  /** Moves an appender behind a wrapper that does not show it. */
  static void hide(String name) {
    AppenderControl hidden = new AppenderControl(root().getAppenders().get(name), null, null);
    Appender wrapper =
        new AbstractAppender("wrapper", null, null, true, null) {
          @Override
          public void append(LogEvent event) {
            hidden.callAppender(event);
          }
        };
    wrapper.start();

    root().addAppender(wrapper, null, null);
    detach(name);
  }

  /** The configuration stops this appender among its others. */
  static void addWithSlowStop(Runnable delay) {
    Appender slow =
        new AbstractAppender("slow", null, null, true, null) {
          @Override
          public void append(LogEvent event) {}

          @Override
          public boolean stop(long timeout, TimeUnit unit) {
            delay.run();
            return super.stop(timeout, unit);
          }
        };
    slow.start();
    CONTEXT.getConfiguration().addAppender(slow);
  }

  static void stopFramework() {
    CONTEXT.stop();
  }

  private static LoggerConfig root() {
    return CONTEXT.getConfiguration().getRootLogger();
  }
}
