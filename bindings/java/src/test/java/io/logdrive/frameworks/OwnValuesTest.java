package io.logdrive.frameworks;

import static org.junit.jupiter.api.Assertions.assertEquals;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.LoggingEvent;
import io.logdrive.Client;
import io.logdrive.support.Program;
import java.io.IOException;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.TreeMap;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.message.Message;
import org.apache.logging.log4j.message.ObjectMessage;
import org.apache.logging.log4j.message.StringMapMessage;
import org.apache.logging.log4j.util.SortedArrayStringMap;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.slf4j.event.KeyValuePair;

/** A value of the call replaces the MDC's entry of the same name. */
class OwnValuesTest {
  private static final Map<String, String> MDC = new TreeMap<>(Map.of("a", "1", "user", "mdc", "z", "2"));

  @TempDir private Path dir;

  private String url() {
    return "file://" + dir + "/out.log?ring.dir=" + dir + "/ring";
  }

  /** Returns the only line, from the MDC's first entry on. */
  private String attributes(Client client) throws IOException {
    client.flush(Duration.ofSeconds(Program.PATIENCE_SECONDS));
    String line = Files.readString(dir.resolve("out.log")).trim();
    return line.substring(line.indexOf(" a=1") + 1);
  }

  /** A composed record can have no decimal. */
  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void inLogback(boolean isDecimal) throws IOException {
    LoggerContext context = new LoggerContext();
    var appender = new io.logdrive.logback.LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url());
    appender.start();

    LoggingEvent event = new LoggingEvent("caller", context.getLogger("shop"), Level.INFO, "order", null, null);
    event.setMDCPropertyMap(MDC);
    event.addKeyValuePair(new KeyValuePair("user", isDecimal ? new BigDecimal("1.50") : "1.50"));
    appender.doAppend(event);
    String found = attributes(appender.client());
    appender.stop();

    assertEquals("a=1 z=2 user=1.50", found);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void inLog4j(boolean isMapMessage) throws IOException {
    var builder = io.logdrive.log4j2.LogdriveAppender.newBuilder();
    builder.setName("out");
    builder.setUrl(url());
    var appender = builder.build();
    appender.start();

    Map<String, String> own = Map.of("user", "own");
    Message message = isMapMessage ? new StringMapMessage(own) : new ObjectMessage(own);
    appender.append(
        Log4jLogEvent.newBuilder()
            .setLoggerName("shop")
            .setLevel(org.apache.logging.log4j.Level.INFO)
            .setMessage(message)
            .setContextData(new SortedArrayStringMap(MDC))
            .build());
    String found = attributes(appender.client());
    appender.stop();

    assertEquals("a=1 z=2 user=own", found);
  }
}
