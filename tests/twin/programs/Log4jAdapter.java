import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.Logger;
import org.apache.logging.log4j.ThreadContext;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.config.Configurator;
import org.apache.logging.log4j.core.config.builder.api.AppenderComponentBuilder;
import org.apache.logging.log4j.core.config.builder.api.ConfigurationBuilderFactory;

final class Log4jAdapter implements Program.Adapter {
  private final LoggerContext context;
  private final Logger logger;

  Log4jAdapter() {
    if (Program.HAS_HOOK) {
      System.setProperty("log4j2.shutdownHookEnabled", "false");
    }
    var builder = ConfigurationBuilderFactory.newConfigurationBuilder();
    AppenderComponentBuilder appender =
        Program.URL == null
            ? builder.newAppender("sink", "File").addAttribute("fileName", "own.log")
            : builder.newAppender("sink", "Logdrive").addAttribute("url", Program.URL);
    if (Program.OVERRIDE.equals("filter")) {
      appender.add(builder.newFilter("RegexFilter", "DENY", "NEUTRAL").addAttribute("regex", ".*card.*"));
    }
    if (Program.OVERRIDE.equals("formatter")) {
      appender.add(
          builder
              .newLayout("PatternLayout")
              .addAttribute("pattern", "%replace{%m}{hunter2}{[REDACTED]}%n")
              .addAttribute("alwaysWriteExceptions", false));
    }
    builder.add(appender);
    builder.add(builder.newRootLogger(Level.INFO).add(builder.newAppenderRef("sink")));
    context = Configurator.initialize(builder.build(false));
    logger = context.getLogger("twin");
  }

  @Override
  public void log(char severity, String text) {
    ThreadContext.put("detail", Program.DETAIL);
    switch (severity) {
      case 'D' -> logger.debug("{}", text);
      case 'I' -> logger.info("{}", text);
      case 'E' -> logger.error(text, new IllegalStateException(Program.DETAIL));
      default -> logger.fatal("{}", text);
    }
  }

  @Override
  public void close() {
    context.stop();
  }
}
