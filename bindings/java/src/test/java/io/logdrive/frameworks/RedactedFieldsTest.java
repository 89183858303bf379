package io.logdrive.frameworks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.joran.JoranConfigurator;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import ch.qos.logback.core.LayoutBase;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.logdrive.jul.LogdriveHandler;
import io.logdrive.logback.LogdriveAccessAppender;
import java.io.ByteArrayInputStream;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import net.logstash.logback.argument.StructuredArguments;
import net.logstash.logback.marker.Markers;
import org.apache.logging.log4j.ThreadContext;
import org.apache.logging.log4j.core.config.ConfigurationSource;
import org.apache.logging.log4j.core.config.xml.XmlConfiguration;
import org.apache.logging.log4j.message.StringMapMessage;
import org.apache.logging.log4j.message.StructuredDataMessage;
import org.jboss.logmanager.ExtLogRecord;
import org.jboss.logmanager.formatters.PatternFormatter;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.slf4j.Marker;
import org.slf4j.helpers.BasicMarkerFactory;

/** With {@code redact}, a file has what the framework's own would if the application had masked the fields. */
public class RedactedFieldsTest {
  private static final String SECRET = "open, sesame";
  private static final String MASK = "[REDACTED]";
  /** Enough for a template to be deferred, and for cached text to be reused. */
  private static final int REPEATS = 4;

  @TempDir Path folder;

  /** Logs fields with the given value, to our appender and then to the framework's file {@code own}. */
  interface Run {
    void log(String value, String url, Path own) throws Exception;
  }

  private String url(String name) {
    return "file://" + folder.resolve(name) + "?redact=auth,pin,card.number&ring.dir=" + folder + "/ring&spool.dir=" + folder + "/spool";
  }

  private String read(String name) throws Exception {
    return Files.readString(folder.resolve(name));
  }

  /** JSON is compared without its time, and in any order of keys: Jackson's depends on reflection. */
  private List<Object> events(String name) throws Exception {
    List<Object> events = new ArrayList<>();
    for (String line : Files.readAllLines(folder.resolve(name))) {
      events.add(line.startsWith("{") ? new ObjectMapper().readValue(line, ObjectNode.class).without("instant") : line);
    }
    return events;
  }

  private void assertMaskedOnlyForUs(Run run) throws Exception {
    run.log(SECRET, url("ours"), folder.resolve("other"));
    run.log(MASK, "memory://", folder.resolve("expected"));

    assertEquals(events("expected"), events("ours"));
    assertTrue(read("other").contains("sesame"), read("other"));
    assertFalse(read("other").contains(MASK), read("other"));
  }

  private static InputStream xml(String text) {
    return new ByteArrayInputStream(text.replace("&", "&amp;").getBytes(StandardCharsets.UTF_8));
  }

  private static Throwable failure(String value) {
    Throwable thrown = new IllegalStateException("refused " + value);
    thrown.setStackTrace(new StackTraceElement[0]);
    return thrown;
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "<encoder><pattern>%p %c %t %m | %X | auth=%X{auth} auth: %30X{auth} %.6X{auth} %X{none:-no}%n</pattern></encoder>",
        "<encoder><pattern>%M %m | %kvp{NONE} | %replace(%X{auth}){',',''}%n</pattern></encoder>",
        "<encoder class='net.logstash.logback.encoder.LogstashEncoder'><mdcKeyFieldName>auth=who</mdcKeyFieldName>"
            + "<keyValueKeyFieldName>pin=code</keyValueKeyFieldName><fieldNames><timestamp>[ignore]</timestamp></fieldNames></encoder>"
      })
  void logback(String encoder) throws Exception {
    assertMaskedOnlyForUs(
        (value, url, own) -> {
          LoggerContext context = new LoggerContext();
          context.setMDCAdapter(new LogbackMDCAdapter());
          JoranConfigurator configurator = new JoranConfigurator();
          configurator.setContext(context);
          configurator.doConfigure(
              xml(
                  "<configuration><appender name='a' class='io.logdrive.logback.LogdriveAppender'><url>" + url + "</url>" + encoder
                      + "</appender><appender name='b' class='ch.qos.logback.core.FileAppender'><file>" + own + "</file>" + encoder
                      + "</appender><root><appender-ref ref='a'/><appender-ref ref='b'/></root></configuration>"));
          logToLogback(context, value);
          context.stop();
        });
  }

  private static void logToLogback(LoggerContext context, String value) {
    Logger log = context.getLogger("shop");
    Object pin = value.equals(MASK) ? MASK : 7;
    log.atInfo().addKeyValue("pin", pin).addKeyValue("card", List.of(Map.of("number", value))).log("pairs");
    log.info("{} {}", StructuredArguments.value("pin", pin), StructuredArguments.keyValue("auth", value, "{0} is {1}"));
    log.info("{}", StructuredArguments.entries(Map.of("auth", value)), StructuredArguments.defer(() -> StructuredArguments.value("pin", pin)));
    Marker audit = new BasicMarkerFactory().getMarker("AUDIT");
    audit.add(Markers.appendRaw("order", "[1]").and(Markers.defer(() -> Markers.append("auth", value))));
    log.info(audit, "marked " + value);
    String overlapping = value.equals(MASK) ? MASK : "sesame seeds";
    log.atInfo().addKeyValue("auth", value).addKeyValue("pin", overlapping).log(value.replace("sesame", overlapping));

    context.getMDCAdapter().put("auth", value);
    for (int order = 0; order < REPEATS; order++) {
      context.getMDCAdapter().put("order", "n" + order);
      log.info("order {}", order);
    }
    log.info("sent {}", value);
    log.error("failed", failure(value));
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "<PatternLayout pattern='%p %c %m | %X | auth: %30X{auth} %.6X{auth} %K{pin}%n%ex'/>",
        "<PatternLayout pattern='%M %m | $${ctx:auth:-no} $${map:pin:-no}%n%ex'/>",
        "<JsonLayout compact='true' eventEol='true' properties='true'><KeyValuePair key='who' value='$${ctx:auth:-no}'/></JsonLayout>"
      })
  void log4j(String layout) throws Exception {
    assertMaskedOnlyForUs((value, url, own) -> logToLog4j(layout, false, value, url, own));
  }

  @Test
  void log4jBehindAQueue() throws Exception {
    assertMaskedOnlyForUs((value, url, own) -> logToLog4j("<PatternLayout pattern='%t %m | %X{auth} %K{pin}%n%ex'/>", true, value, url, own));
  }

  private static void logToLog4j(String layout, boolean isQueued, String value, String url, Path own) throws Exception {
    String both = "<AppenderRef ref='a'/><AppenderRef ref='b'/>";
    String file =
        "<Configuration><Appenders><Logdrive name='a' url='" + url + "'>" + layout + "</Logdrive><File name='b' fileName='" + own + "'>"
            + layout + "</File><Async name='q'>" + both + "</Async></Appenders><Loggers><Root level='info'>"
            + (isQueued ? "<AppenderRef ref='q'/>" : both) + "</Root></Loggers></Configuration>";
    try (var context = new org.apache.logging.log4j.core.LoggerContext("redacted")) {
      context.start(new XmlConfiguration(context, new ConfigurationSource(xml(file))));
      var log = context.getLogger("shop");
      log.info(new StringMapMessage().with("pin", value).with("order", 7));
      log.info(new StructuredDataMessage("id", "paid", "audit").with("pin", value));
      log.info(Map.of("auth", value));

      ThreadContext.put("auth", value);
      for (int order = 0; order < REPEATS; order++) {
        ThreadContext.put("order", "n" + order);
        log.info("order {}", order);
      }
      log.info("sent {}", value);
      log.error("failed", failure(value));
    } finally {
      ThreadContext.clearMap();
    }
  }

  @Test
  void jboss() throws Exception {
    assertMaskedOnlyForUs(
        (value, url, own) -> {
          ExtLogRecord record = new ExtLogRecord(java.util.logging.Level.INFO, "sent " + value, "shop");
          record.putMdc("auth", value);
          LogdriveHandler handler = new LogdriveHandler(url, Map.of(), null);
          handler.setFormatter(new PatternFormatter("%p %m %20X{auth} %.-6X{auth}%n"));
          handler.publish(record);
          handler.close();
          Files.writeString(own, handler.getFormatter().format(record));
        });
  }

  /** A part of the interface of logback-access, which the appender knows only by name. */
  public interface IAccessEvent {
    String getRequestHeader(String name);

    default Map<String, String[]> getRequestParameterMap() {
      return Map.of("pin", new String[] {"7"});
    }
  }

  @Test
  void logbackAccess() throws Exception {
    LogdriveAccessAppender<IAccessEvent> appender = new LogdriveAccessAppender<>();
    appender.setContext(new LoggerContext());
    appender.setUrl(url("ours"));
    appender.setLayout(
        new LayoutBase<>() {
          @Override
          public String doLayout(IAccessEvent event) {
            return event.getRequestHeader("Auth") + " " + event.getRequestHeader("Host") + " " + event.getRequestParameterMap().get("pin")[0];
          }
        });
    appender.start();
    appender.doAppend(Map.of("Auth", SECRET, "Host", "shop")::get);
    appender.stop();

    assertEquals(MASK + " shop " + MASK, read("ours"));
  }
}
