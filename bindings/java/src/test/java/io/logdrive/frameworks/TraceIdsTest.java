package io.logdrive.frameworks;

import static org.junit.jupiter.api.Assertions.assertEquals;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.encoder.PatternLayoutEncoder;
import ch.qos.logback.classic.spi.LoggingEvent;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.logdrive.Client;
import io.logdrive.jul.LogdriveHandler;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.ContextStorage;
import io.opentelemetry.context.Scope;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.logging.Formatter;
import java.util.logging.LogRecord;
import java.util.stream.Stream;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.core.layout.PatternLayout;
import org.apache.logging.log4j.message.SimpleMessage;
import org.apache.logging.log4j.util.SortedArrayStringMap;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Records have the trace and span IDs of the MDC, or else those of OpenTelemetry's current span. */
class TraceIdsTest {
  private static final String TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
  private static final String SPAN = "00f067aa0ba902b7";
  private static final Map<String, String> MDC = Map.of("traceID", "a".repeat(32), "SpanId", "b".repeat(16));

  @TempDir private Path dir;
  private Client client;
  private Runnable stop = () -> {};

  /** Appends an event of this thread, or one that a queue has passed on. */
  private interface Appender {
    void append(String message, Map<String, String> mdc, boolean isQueued);
  }

  @AfterEach
  void close() {
    stop.run();
  }

  private static Scope enterSpan() {
    return Span.wrap(SpanContext.create(TRACE, SPAN, TraceFlags.getSampled(), TraceState.getDefault())).makeCurrent();
  }

  private Appender open(String framework, String options, String pattern, boolean location) {
    String url = "file://" + dir + "/out.log?ring.dir=" + dir + "/ring" + options;
    return openUrl(framework, url, pattern, location);
  }

  private Appender openUrl(String framework, String url, String pattern, boolean location) {
    return framework.equals("logback") ? logback(url, pattern, location) : log4j(url, pattern, location);
  }

  private Appender logback(String url, String pattern, boolean location) {
    LoggerContext context = new LoggerContext();
    var appender = new io.logdrive.logback.LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url);
    appender.setLocation(location);
    if (pattern != null) {
      PatternLayoutEncoder encoder = new PatternLayoutEncoder();
      encoder.setContext(context);
      encoder.setPattern(pattern);
      encoder.start();
      appender.setEncoder(encoder);
    }
    appender.start();
    client = appender.client();
    stop = appender::stop;

    return (message, mdc, isQueued) -> {
      LoggingEvent event = new LoggingEvent("caller", context.getLogger("shop"), Level.INFO, message, null, null);
      event.setMDCPropertyMap(mdc);
      if (isQueued) {
        event.setThreadName("another");
      }
      appender.doAppend(event);
    };
  }

  private Appender log4j(String url, String pattern, boolean location) {
    var builder = io.logdrive.log4j2.LogdriveAppender.newBuilder();
    builder.setName("out");
    builder.setUrl(url);
    builder.setLocation(location);
    builder.setLayout(pattern == null ? null : PatternLayout.newBuilder().withPattern(pattern).build());
    var appender = builder.build();
    appender.start();
    client = appender.client();
    stop = appender::stop;

    return (message, mdc, isQueued) ->
        appender.append(
            Log4jLogEvent.newBuilder()
                .setLoggerName("shop")
                .setLevel(org.apache.logging.log4j.Level.INFO)
                .setMessage(new SimpleMessage(message))
                .setContextData(new SortedArrayStringMap(mdc))
                .setThreadId(isQueued ? Long.MAX_VALUE : 0)
                .build());
  }

  private List<String> lines(String file) throws IOException {
    client.flush(Duration.ofSeconds(Program.PATIENCE_SECONDS));
    return Files.readAllLines(dir.resolve(file));
  }

  private List<String> documents(String file) throws IOException {
    List<String> found = new ArrayList<>();
    for (String line : lines(file)) {
      JsonNode document = new ObjectMapper().readTree(line);
      found.add(document.path("message").asText() + " " + document.path("trace.id").asText("-") + " " + document.path("span.id").asText("-"));
    }
    return found;
  }

  /** A pattern that ends in a value is not translated, and {@code location} passes attributes one by one. */
  @ParameterizedTest
  @CsvSource({
    "logback,,false", "logback,,true", "logback,%m%n,false", "logback,%m,false",
    "log4j,,false", "log4j,,true", "log4j,%m%n,false", "log4j,%m,false"
  })
  void theMdcComesBeforeTheCurrentSpan(String framework, String pattern, boolean location) throws IOException {
    Appender appender = open(framework, "&format=ecs", pattern, location);

    appender.append("order", MDC, false);
    try (Scope scope = enterSpan()) {
      appender.append("order", Map.of(), false);
      appender.append("order", MDC, false);
      appender.append("order", Map.of(), true);
    }
    appender.append("order", Map.of(), false);

    String ofMdc = "order " + MDC.get("traceID") + " " + MDC.get("SpanId");
    assertEquals(List.of(ofMdc, "order " + TRACE + " " + SPAN, ofMdc, "order - -", "order - -"), documents("out.log"));
  }

  @ParameterizedTest
  @CsvSource({"logback,%m%n", "log4j,%m%n"})
  void aTextFileBesideATypedDestinationHasOnlyTheFormattersBytes(String framework, String pattern) throws IOException {
    String typed = "&destination.typed=file://" + dir + "/typed.log&destination.typed.format=ecs";
    Appender appender = open(framework, typed, pattern, false);

    try (Scope scope = enterSpan()) {
      appender.append("order", Map.of(), false);
    }

    assertEquals(List.of("order"), lines("out.log"));
    assertEquals(List.of("order " + TRACE + " " + SPAN), documents("typed.log"));
  }

  @ParameterizedTest
  @CsvSource({"logback,%m%n", "logback,%m", "log4j,%m%n", "log4j,%m"})
  void aServerGetsTheIdsBesideAFormattersText(String framework, String pattern) throws IOException {
    try (Receiver receiver = new Receiver()) {
      Appender appender = openUrl(framework, receiver.url(), pattern, false);
      try (Scope scope = enterSpan()) {
        appender.append("of the span", Map.of("user", "ada"), false);
        appender.append("of the MDC", Map.of("traceID", "other", "trace_id", "usual"), false);
      }
      client.flush(Duration.ofSeconds(Program.PATIENCE_SECONDS));
      stop.run();

      JsonNode ofSpan = new ObjectMapper().readTree(receiver.record("of the span")).path("attributes");
      assertEquals(List.of(TRACE, SPAN, ""), Stream.of("trace_id", "span_id", "user").map(it -> ofSpan.path(it).asText()).toList());
      assertEquals("usual", new ObjectMapper().readTree(receiver.record("of the MDC")).path("attributes").path("trace_id").asText());
    }
  }

  @Test
  void theHandlerHasTheCurrentSpanWithAndWithoutAFormatter() throws IOException {
    LogdriveHandler handler = new LogdriveHandler("file://" + dir + "/out.log?format=ecs&ring.dir=" + dir + "/ring", Map.of(), null);
    client = handler.client();
    stop = handler::close;

    try (Scope scope = enterSpan()) {
      handler.publish(new LogRecord(java.util.logging.Level.INFO, "plain"));
      handler.setFormatter(
          new Formatter() {
            @Override
            public String format(LogRecord record) {
              return "formatted\n";
            }
          });
      handler.publish(new LogRecord(java.util.logging.Level.INFO, "plain"));
    }

    assertEquals(List.of("plain " + TRACE + " " + SPAN, "formatted " + TRACE + " " + SPAN), documents("out.log"));
  }

  @Test
  void anEarlyRecordDoesNotKeepTheApplicationFromWrappingTheContextStorage() throws IOException {
    assertEquals("wrapped\n", Program.output(Program.java(LateWrapper.class, List.of())));
  }

  /** Logs before it sets OpenTelemetry up, as a Spring Boot service does. */
  static final class LateWrapper {
    public static void main(String[] arguments) {
      LogdriveHandler handler = new LogdriveHandler("memory://?format=ecs", Map.of(), null);
      handler.publish(new LogRecord(java.util.logging.Level.INFO, "starting"));

      ContextStorage.addWrapper(
          storage -> {
            System.out.println("wrapped");
            return storage;
          });
      Span.current();
    }
  }
}
