package io.logdrive.frameworks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Named.named;

import ch.qos.logback.classic.joran.JoranConfigurator;
import ch.qos.logback.classic.pattern.MessageConverter;
import ch.qos.logback.classic.pattern.ThrowableProxyConverter;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import com.sun.net.httpserver.HttpServer;
import io.logdrive.Client;
import io.logdrive.Code;
import io.logdrive.jul.LogdriveHandler;
import io.logdrive.support.Logstash;
import io.logdrive.support.Receiver;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiConsumer;
import java.util.logging.Formatter;
import java.util.logging.LogRecord;
import java.util.logging.SimpleFormatter;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.apache.logging.log4j.ThreadContext;
import org.apache.logging.log4j.core.Appender;
import org.apache.logging.log4j.core.Layout;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.appender.rewrite.RewriteAppender;
import org.apache.logging.log4j.core.appender.rewrite.RewritePolicy;
import org.apache.logging.log4j.core.config.AppenderRef;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.builder.api.ConfigurationBuilderFactory;
import org.apache.logging.log4j.core.config.plugins.Plugin;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.core.layout.AbstractStringLayout;
import org.apache.logging.log4j.core.layout.PatternLayout;
import org.apache.logging.log4j.core.pattern.ConverterKeys;
import org.apache.logging.log4j.core.pattern.LogEventPatternConverter;
import org.apache.logging.log4j.core.pattern.RegexReplacement;
import org.apache.logging.log4j.message.SimpleMessage;
import org.apache.logging.log4j.util.SortedArrayStringMap;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** What an application masks in its framework is in the bytes of no output, and in no file of the client. */
public class MaskedOutputsTest {
  /** No other test has this number, because all clients of a process share their descriptors. */
  private static final String CARD = "4111222233334444";
  private static final String MASK = "****";
  private static final String TEMPLATE = "card " + CARD + " or {}";
  private static final String OPTIONS = "&level=info&recorder=debug&template=text&site.rate_max=8/s&codec=none";

  /** A running framework. {@code call} takes the name of a level and a throwable. */
  record Application(Client client, BiConsumer<String, Throwable> call, Runnable stop) {}

  interface Way {
    Application start(String url) throws Exception;
  }

  private static String mask(String text) {
    return text.replace(CARD, MASK);
  }

  public static class MaskedMessage extends MessageConverter {
    @Override
    public String convert(ILoggingEvent event) {
      return mask(super.convert(event));
    }
  }

  public static class MaskedThrowable extends ThrowableProxyConverter {
    @Override
    public String convert(ILoggingEvent event) {
      return mask(super.convert(event));
    }
  }

  public static class MaskedLayout extends ch.qos.logback.classic.PatternLayout {
    @Override
    public String doLayout(ILoggingEvent event) {
      return mask(super.doLayout(event));
    }
  }

  public static class MaskedEncoder extends ch.qos.logback.classic.encoder.PatternLayoutEncoder {
    @Override
    public byte[] encode(ILoggingEvent event) {
      return mask(getLayout().doLayout(event)).getBytes(StandardCharsets.UTF_8);
    }
  }

  private static Way logback(String rules, String encoder) {
    return url -> {
      var context = new ch.qos.logback.classic.LoggerContext();
      context.setMDCAdapter(new LogbackMDCAdapter());
      context.getMDCAdapter().put("request_id", CARD);
      String file =
          "<configuration>" + rules + "<appender name='drive' class='io.logdrive.logback.LogdriveAppender'><url>"
              + url.replace("&", "&amp;") + "</url>" + encoder + "</appender>"
              + "<root level='DEBUG'><appender-ref ref='drive'/></root></configuration>";
      JoranConfigurator configurator = new JoranConfigurator();
      configurator.setContext(context);
      configurator.doConfigure(new ByteArrayInputStream(file.getBytes(StandardCharsets.UTF_8)));
      var appender = (io.logdrive.logback.LogdriveAppender) context.getLogger("ROOT").getAppender("drive");
      BiConsumer<String, Throwable> call =
          (level, thrown) -> {
            int number = org.slf4j.event.Level.valueOf(level).toInt();
            context.getLogger("shop").log(null, "", number, TEMPLATE, new Object[] {CARD}, thrown);
          };
      return new Application(appender.client(), call, context::stop);
    };
  }

  private static String rule(String word, Class<?> converter) {
    return "<conversionRule conversionWord='" + word + "' converterClass='" + converter.getName() + "'/>";
  }

  @Plugin(name = "MaskedOutputs", category = "Converter")
  @ConverterKeys("masked")
  public static final class MaskedConverter extends LogEventPatternConverter {
    private MaskedConverter() {
      super("masked", null);
    }

    public static MaskedConverter newInstance(String[] options) {
      return new MaskedConverter();
    }

    @Override
    public void format(LogEvent event, StringBuilder out) {
      out.append(maskedLine(event));
    }
  }

  private static String maskedLine(LogEvent event) {
    return mask(event.getMessage().getFormattedMessage() + " " + event.getContextData() + " " + event.getThrown());
  }

  private static LogEvent rewrite(LogEvent event) {
    return new Log4jLogEvent.Builder(event)
        .setMessage(new SimpleMessage(mask(event.getMessage().getFormattedMessage())))
        .setContextData(new SortedArrayStringMap(Map.of("request_id", MASK)))
        .setThrown(event.getThrown() == null ? null : new IllegalStateException(mask(event.getThrown().getMessage())))
        .build();
  }

  /** Both arguments may be null. */
  private static Way log4j(java.util.function.Function<Configuration, Layout<String>> layout, RewritePolicy policy) {
    return url -> {
      var settings = ConfigurationBuilderFactory.newConfigurationBuilder().setPackages(MaskedOutputsTest.class.getPackageName());
      Configuration configuration = settings.add(settings.newRootLogger("DEBUG")).build();
      var builder = io.logdrive.log4j2.LogdriveAppender.newBuilder();
      builder.setName("drive").setUrl(url).setConfiguration(configuration).setLayout(layout == null ? null : layout.apply(configuration));
      var appender = builder.build();
      configuration.addAppender(appender);
      AppenderRef[] references = {AppenderRef.createAppenderRef("drive", null, null)};
      Appender first = policy == null ? appender : RewriteAppender.createAppender("rewrite", "true", references, configuration, policy, null);
      configuration.addAppender(first);
      configuration.getRootLogger().addAppender(first, null, null);
      var context = new org.apache.logging.log4j.core.LoggerContext("masking");
      context.start(configuration);
      BiConsumer<String, Throwable> call =
          (level, thrown) -> {
            ThreadContext.put("request_id", CARD);
            Object[] arguments = thrown == null ? new Object[] {CARD} : new Object[] {CARD, thrown};
            context.getLogger("shop").log(org.apache.logging.log4j.Level.valueOf(level), TEMPLATE, arguments);
            ThreadContext.clearMap();
          };
      return new Application(appender.client(), call, context::stop);
    };
  }

  private static Way log4jPattern(String pattern, RegexReplacement replacement) {
    return log4j(
        configuration ->
            PatternLayout.newBuilder()
                .withConfiguration(configuration)
                .withPattern(pattern)
                .withRegexReplacement(replacement)
                .withAlwaysWriteExceptions(false)
                .build(),
        null);
  }

  private static Layout<String> log4jLayout(Configuration configuration) {
    return new AbstractStringLayout(StandardCharsets.UTF_8) {
      @Override
      public String toSerializable(LogEvent event) {
        return maskedLine(event) + "\n";
      }
    };
  }

  /** Both arguments may be null. */
  private static Way jul(Formatter formatter, java.util.logging.Filter filter) {
    return url -> {
      LogdriveHandler handler = new LogdriveHandler(url, Map.of(), null);
      if (formatter != null) {
        handler.setFormatter(formatter);
      }
      handler.setFilter(filter);
      BiConsumer<String, Throwable> call =
          (level, thrown) -> {
            String name = Map.of("DEBUG", "FINE", "ERROR", "SEVERE").getOrDefault(level, level);
            LogRecord record = new LogRecord(java.util.logging.Level.parse(name), "card " + CARD + " or {0}");
            record.setParameters(new Object[] {CARD});
            record.setThrown(thrown);
            handler.publish(record);
          };
      return new Application(handler.client(), call, handler::close);
    };
  }

  private static boolean rewrite(LogRecord record) {
    record.setMessage(mask(record.getMessage()));
    record.setParameters(new Object[] {MASK});
    record.setThrown(null);
    return true;
  }

  static Stream<Named<Way>> ways() {
    String all = "<pattern>%msg %X{request_id}%n%ex</pattern>";
    String replace = "{'\\d{16}','" + MASK + "'}";
    String log4jReplace = "{\\d{16}}{" + MASK + "}";
    String decorator = Logstash.maskingDecorator("<value>\\d{16}</value>");
    Formatter formatter =
        new SimpleFormatter() {
          @Override
          public String format(LogRecord record) {
            return mask(super.format(record));
          }
        };
    return Stream.of(
        named("Logback %replace", logback("", "<encoder><pattern>%replace(%msg %X{request_id} %ex)" + replace + "%nopex%n</pattern></encoder>")),
        named("Logback converter", logback(rule("masked", MaskedMessage.class), "<encoder><pattern>%masked%nopex%n</pattern></encoder>")),
        named(
            "Logback converters for standard words",
            logback(rule("msg", MaskedMessage.class) + rule("ex", MaskedThrowable.class), "<encoder><pattern>%msg%n%ex</pattern></encoder>")),
        named("Logback layout", logback("", "<layout class='" + MaskedLayout.class.getName() + "'>" + all + "</layout>")),
        named("Logback encoder", logback("", "<encoder class='" + MaskedEncoder.class.getName() + "'>" + all + "</encoder>")),
        named("Logstash decorator", logback("", "<encoder class='net.logstash.logback.encoder.LogstashEncoder'>" + decorator + "</encoder>")),
        named("Log4j %replace", log4jPattern("%replace{%m %X %ex}" + log4jReplace + "%n", null)),
        named("Log4j <Replace>", log4jPattern("%m %X%n%ex", RegexReplacement.createRegexReplacement(Pattern.compile(CARD), MASK))),
        named("Log4j converter", log4jPattern("%masked%n", null)),
        named("Log4j layout", log4j(MaskedOutputsTest::log4jLayout, null)),
        named("Log4j rewrite policy", log4j(null, MaskedOutputsTest::rewrite)),
        named("java.util.logging formatter", jul(formatter, null)),
        named("java.util.logging filter", jul(null, MaskedOutputsTest::rewrite)));
  }

  /** The calls recur, so that they are cached. The error ships the flight recorder, and the rate limit reports the last ones. */
  private static void run(Way way, String url, Path dir) throws Exception {
    Application application = way.start(url + "ring.dir=" + dir + "/ring&spool.dir=" + dir + "/spool" + OPTIONS);
    try {
      for (int number = 0; number < 20; number++) {
        String level = number < 3 ? "DEBUG" : number == 3 ? "ERROR" : "INFO";
        application.call.accept(level, number % 2 == 0 ? null : new IllegalStateException("declined " + CARD));
      }
      assertEquals(Code.OK, application.client.flush(Duration.ofMinutes(1)));
      assertNoFileHasTheCard(dir);
    } finally {
      application.stop.run();
      Receiver.awaitClosers();
    }
  }

  private static void assertNoFileHasTheCard(Path path) throws IOException {
    try {
      if (Files.isRegularFile(path)) {
        assertFalse(Files.readString(path, StandardCharsets.ISO_8859_1).contains(CARD), path.toString());
      } else if (Files.isDirectory(path)) {
        try (Stream<Path> entries = Files.list(path)) {
          for (Path entry : entries.toList()) {
            assertNoFileHasTheCard(entry);
          }
        }
      }
    } catch (NoSuchFileException removed) {
      // The client has removed it since the listing.
    }
  }

  @ParameterizedTest
  @MethodSource("ways")
  void aMaskedValueReachesNoOutput(Way way) throws Exception {
    Map<String, String> outputs = new ConcurrentHashMap<>();
    HttpServer server = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
    server.createContext(
        "/",
        exchange -> {
          String body = new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.ISO_8859_1);
          outputs.merge(exchange.getRequestURI().getPath(), body, String::concat);
          exchange.sendResponseHeaders(200, -1);
          exchange.close();
        });
    server.start();
    try (Receiver receiver = new Receiver()) {
      Path dir = receiver.dir();
      String central = receiver.url().split("\\?")[0];
      String address = "127.0.0.1:" + server.getAddress().getPort();
      String additional =
          "destination.json=file://" + dir + "/json.log&destination.json.format=json&destination.central=" + central
              + "&destination.otlp=otlp://" + address + "/shop&destination.http=http://" + address + "/lines&";
      // An adapter sends different parts of an event if all, none or some destinations write lines.
      run(way, "file://" + dir + "/alone.log?", dir);
      run(way, central + "?", dir);
      run(way, "file://" + dir + "/mixed.log?" + additional, dir);
      assertNoFileHasTheCard(dir);
      outputs.put("receiver", String.join("\n", receiver.json()));
      for (String name : List.of("alone.log", "mixed.log", "json.log")) {
        outputs.put(name, Files.readString(dir.resolve(name)));
      }
      for (String name : List.of("/v1/logs", "/lines", "receiver", "alone.log", "mixed.log", "json.log")) {
        String output = outputs.getOrDefault(name, "");
        assertTrue(output.contains("card " + MASK) && !output.contains(CARD), name + ": " + output);
      }
    } finally {
      server.stop(0);
    }
  }
}
