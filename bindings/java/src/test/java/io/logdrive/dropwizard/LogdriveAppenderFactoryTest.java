package io.logdrive.dropwizard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.dropwizard.jackson.DiscoverableSubtypeResolver;
import io.dropwizard.logging.common.AppenderFactory;
import io.dropwizard.logging.common.filter.NullLevelFilterFactory;
import io.dropwizard.logging.common.filter.ThresholdLevelFilterFactory;
import io.logdrive.logback.LogdriveAppender;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Reads settings through Dropwizard's discovery. {@link DropwizardIT} runs whole applications. */
class LogdriveAppenderFactoryTest {
  private final ObjectMapper mapper = new ObjectMapper().setSubtypeResolver(new DiscoverableSubtypeResolver());

  private LogdriveAppenderFactory<ILoggingEvent> parse(String json) throws JsonProcessingException {
    return (LogdriveAppenderFactory<ILoggingEvent>) mapper.readValue(json, new TypeReference<AppenderFactory<ILoggingEvent>>() {});
  }

  private LogdriveAppenderFactory<ILoggingEvent> withSettings(String members) throws JsonProcessingException {
    return parse("{\"type\": \"logdrive\", " + members + "}");
  }

  @Test
  void settingsSurviveBeingWrittenAndReadBack() throws Exception {
    LogdriveAppenderFactory<ILoggingEvent> given = withSettings("\"url\": \"memory://\", \"options\": {\"record.origin\": true}");

    LogdriveAppenderFactory<ILoggingEvent> copy = parse(mapper.writeValueAsString(given));

    assertEquals("memory://", copy.getUrl());
    assertEquals(Map.of("record.origin", "true"), copy.getOptions());
  }

  @ParameterizedTest
  @CsvSource(
      delimiter = '|',
      textBlock =
          """
          "queueSize": 1024           | queueSize does not apply
          "discardingThreshold": 0    | discardingThreshold does not apply
          "neverBlock": true          | ring.full=refuse
          "messageRate": "1ms"        | site.rate_max
          "options": {"redact": null} | the option 'redact' has no value
          """)
  void aSettingWithoutEffectIsRefused(String member, String reason) {
    Exception refused = assertThrows(JsonProcessingException.class, () -> withSettings(member));

    assertTrue(refused.getMessage().contains(reason), refused::getMessage);
  }

  @Test
  void withoutAUrlTheAppenderIsOff() throws Exception {
    LogdriveAppenderFactory<ILoggingEvent> factory = parse("{\"type\": \"logdrive\"}");

    var appender = (LogdriveAppender) factory.build(new LoggerContext(), "shop", null, new ThresholdLevelFilterFactory(), null);

    assertTrue(appender.isStarted());
    assertNull(appender.client());
  }

  @Test
  void theRequestLogRefusesAnMdcKey() throws Exception {
    LogdriveAppenderFactory<ILoggingEvent> factory = withSettings("\"mdcKey\": \"user\"");

    Exception refused =
        assertThrows(IllegalArgumentException.class, () -> factory.build(new LoggerContext(), "shop", null, new NullLevelFilterFactory<>(), null));

    assertTrue(refused.getMessage().startsWith("mdcKey does not apply"), refused::getMessage);
  }
}
