import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.Marker;
import org.apache.logging.log4j.ThreadContext;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.config.Configurator;
import org.apache.logging.log4j.core.config.builder.api.AppenderComponentBuilder;
import org.apache.logging.log4j.core.config.builder.api.ConfigurationBuilderFactory;
import org.apache.logging.log4j.core.filter.AbstractFilter;
import org.apache.logging.log4j.core.filter.BurstFilter;
import org.apache.logging.log4j.message.Message;

final class Log4jAdapter implements Program.Adapter {
  private static final int BURST_RECORDS = 12;
  /** So low that the allowance does not grow during a run. */
  private static final float BURST_RECORDS_PER_SECOND = 0.001f;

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
    var root = builder.newRootLogger(Level.valueOf(Program.LEVEL)).add(builder.newAppenderRef("sink"));
    if (!Program.SECOND.equals("none")) {
      var layout = builder.newLayout("PatternLayout").addAttribute("pattern", "%p %c %m %X%n");
      layout.addAttribute("alwaysWriteExceptions", false);
      builder.add(builder.newAppender("second", "File").addAttribute("fileName", "second.log").add(layout));
      Level threshold = Program.SECOND.equals("with_level") ? Level.INFO : Level.ALL;
      root.add(builder.newAppenderRef("second").addAttribute("level", threshold));
    }
    builder.add(root);
    context = Configurator.initialize(builder.build(false));
    addFilters();
    context.getLogger("noisy");
    logger = context.getLogger("twin");
  }

  private void addFilters() {
    var configuration = context.getConfiguration();
    if (Program.FILTER.equals("context")) {
      configuration.addFilter(new CountingFilter());
    } else if (!Program.FILTER.equals("none")) {
      configuration.getRootLogger().addFilter(new CountingFilter());
    }
    if (Program.FILTER.equals("stateful")) {
      var burst = BurstFilter.newBuilder().setLevel(Level.INFO).setMaxBurst(BURST_RECORDS);
      configuration.getRootLogger().addFilter(burst.setRate(BURST_RECORDS_PER_SECOND).build());
    }
  }

  @Override
  public void log(char severity, Program.Text text) {
    ThreadContext.put("detail", Program.DETAIL);
    Level level =
        switch (severity) {
          case 'D' -> Level.DEBUG;
          case 'I' -> Level.INFO;
          case 'E' -> Level.ERROR;
          default -> Level.FATAL;
        };
    switch (Program.ARGUMENT) {
      case "object" -> logger.log(level, "{}", text);
      case "supplier" -> logger.log(level, "{}", () -> text.toString());
      case "fluent" -> logger.atLevel(level).log("{}", () -> text.toString());
      default -> {
        if (level == Level.ERROR) {
          logger.error(text.plain, new IllegalStateException(Program.DETAIL));
        } else {
          logger.log(level, "{}", text.plain);
        }
      }
    }
  }

  @Override
  public void setLevel(String level) {
    Configurator.setLevel("twin", Level.valueOf(level));
  }

  @Override
  public void close() {
    context.stop();
  }

  /** The other overloads of a context-wide filter lead to these. */
  private static final class CountingFilter extends AbstractFilter {
    private static Result count() {
      Program.countFilterCall();
      return Result.NEUTRAL;
    }

    @Override
    public Result filter(LogEvent event) {
      return count();
    }

    @Override
    public Result filter(Logger logger, Level level, Marker marker, Message message, Throwable thrown) {
      return count();
    }

    @Override
    public Result filter(Logger logger, Level level, Marker marker, Object message, Throwable thrown) {
      return count();
    }

    @Override
    public Result filter(Logger logger, Level level, Marker marker, String message, Object... arguments) {
      return count();
    }
  }
}
