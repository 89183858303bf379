package io.logdrive.logback;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.joran.JoranConfigurator;
import ch.qos.logback.core.joran.spi.JoranException;
import io.logdrive.support.Receiver;
import java.io.ByteArrayInputStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;
import org.slf4j.MarkerFactory;

/** Uses only the API of Logback 1.2 and SLF4J 1.7, because {@code make java} also runs it with them. */
class EveryVersionTest {
  private static final String MASKING = "<pattern>%replace(%msg){'\\d{12}','************'}%n</pattern>";

  private final LoggerContext context = (LoggerContext) LoggerFactory.getILoggerFactory();
  private final Logger logger = context.getLogger("shop.Cart");
  private Receiver receiver;

  @BeforeEach
  void open() throws Exception {
    receiver = new Receiver();
    context.reset();
  }

  @AfterEach
  void close() throws Exception {
    MDC.clear();
    context.reset();
    receiver.close();
  }

  private void configure(String settings) throws JoranException {
    String file =
        "<configuration><appender name='drive' class='io.logdrive.logback.LogdriveAppender'><url>"
            + receiver.url().replace("&", "&amp;") + "</url>" + settings + "</appender>"
            + "<root level='INFO'><appender-ref ref='drive'/></root></configuration>";
    JoranConfigurator configurator = new JoranConfigurator();
    configurator.setContext(context);
    configurator.doConfigure(new ByteArrayInputStream(file.getBytes(StandardCharsets.UTF_8)));
  }

  @Test
  void anEventArrivesWithItsTimeContextMarkerAndThrowable() throws Exception {
    configure("<mdcKey>request</mdcKey>");
    MDC.put("request", "r-1");
    long before = System.currentTimeMillis();
    logger.warn(MarkerFactory.getMarker("SLOW"), "order {}", 7, new IllegalStateException("late"));
    long after = System.currentTimeMillis();
    logger.info("unmarked");
    context.reset();
    String record = receiver.record("\"value\":\"order 7\"");
    for (String part :
        List.of("\"key\":\"r-1\"", "\"request\":\"r-1\"", "\"markers\":\"SLOW\"", "\"exception.message\":\"late\"")) {
      assertTrue(record.contains(part), part + " in " + record);
    }
    long millis = Long.parseLong(record.split("\"event.time_ns\":\"")[1].split("\"")[0]) / 1_000_000;
    assertTrue(before <= millis && millis <= after, record);
    assertFalse(receiver.record("\"value\":\"unmarked\"").contains("markers"));
  }

  @ParameterizedTest
  @ValueSource(strings = {"", "<encoder><pattern>%m %X%n</pattern></encoder>"})
  void eachEventHasItsOwnContextWithoutRedactedValues(String encoder) throws Exception {
    configure("<option>redact=auth</option>" + encoder);
    MDC.put("auth", "sesame");
    List<String> users = List.of("user-a", "user-b", "user-c");
    for (int order = 0; order < users.size(); order++) {
      MDC.put("user", users.get(order));
      logger.info("order {} placed", order);
      logger.info("order {} paid with {}", order, "sesame");
    }
    context.reset();

    for (int order = 0; order < users.size(); order++) {
      for (String step : List.of(" placed", " paid with [REDACTED]")) {
        String record = receiver.record("order " + order + step);
        assertTrue(record.contains(users.get(order)), record);
        assertFalse(record.contains("sesame"), record);
      }
    }
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "<layout class='ch.qos.logback.classic.PatternLayout'>" + MASKING + "</layout>",
        "<layout>" + MASKING + "</layout>",
        "<encoder>" + MASKING + "<charset>UTF-8</charset></encoder>",
        "<encoder class='ch.qos.logback.core.encoder.LayoutWrappingEncoder'><charset>UTF-8</charset>"
            + "<layout class='ch.qos.logback.classic.PatternLayout'>" + MASKING + "</layout></encoder>"
      })
  void onlyTheMaskedOutputIsSent(String settings) throws Exception {
    configure(settings);
    MDC.put("card", "4111111111111111");
    logger.info("Grüße, card {}", "4111111111111111");
    context.reset();
    assertEquals(List.of("Grüße, card ************1111"), receiver.texts());
    assertFalse(receiver.record("card").contains("4111111111111111"));
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "<layout class='shop.AbsentLayout'/>", "<encoder class='shop.Absent'/>", "<encoder class='java.lang.Object'/>"
      })
  void nothingIsSentWithoutTheEncoderThatWasAskedFor(String settings) throws Exception {
    configure(settings);
    logger.info("card {}", "4111111111111111");
    assertFalse(context.getLogger("ROOT").getAppender("drive").isStarted());
    context.reset();
    configure("");
    logger.info("an earlier failure does not matter");
    context.reset();
    assertEquals(List.of("an earlier failure does not matter"), receiver.texts());
  }
}
