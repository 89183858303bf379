package io.logdrive.frameworks;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.LoggingEvent;
import ch.qos.logback.classic.spi.ThrowableProxy;
import ch.qos.logback.core.filter.Filter;
import ch.qos.logback.core.spi.FilterReply;
import io.logdrive.Client;
import io.logdrive.Code;
import io.logdrive.LoggedRecord;
import io.logdrive.support.Failures;
import java.io.IOException;
import java.lang.reflect.Field;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Date;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.UUID;
import java.util.stream.IntStream;
import net.logstash.logback.argument.StructuredArguments;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.message.Message;
import org.apache.logging.log4j.message.ParameterizedMessage;
import org.apache.logging.log4j.message.SimpleMessage;
import org.apache.logging.log4j.util.SortedArrayStringMap;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.slf4j.helpers.MessageFormatter;

/** A message that the library formats gives the same record as one that SLF4J or Log4j formats. */
class DeferredFormattingTest {
  private static final long MILLIS = 1_700_000_000_123L;
  private static final int TEMPLATES = 300;
  private static final String SECRET = "sesame";
  private static final long PIN = 918_273_645;
  /** Enough for a template and a stack trace to be registered, and to get a plan. */
  private static final int REPEATS = 5;
  private static final String[] PIECES = {
    "{}", "{}", "{}", "{}", "order ", " ", "{", "}", "{0}", "{ }", "%s", "\"", "\n", "ß", "😀", "\ud83d", "\ude00", "\\", "\0"
  };
  private static final Object[] VALUES = {
    "ada", "", "{}", "\\", "a \"b\"\n", "größe", "\ud83d", "\ude00", "x".repeat(9000), null, true, 0, -7, Long.MIN_VALUE, (byte) -1,
    (short) 9, 'c', '\ud83d', 1.0, 1e7, 1e-4, -0.0, Double.NaN, 0.1f, new BigDecimal("1E+3"), BigInteger.TEN.pow(30), new UUID(1, 2)
  };
  private static final Object[] OBJECTS = {new int[] {1}, new Object[] {"a", null}, List.of(1), Map.of("a", 1), new Date(0), Level.INFO};
  private static final String[] NAMES = {"user", "trace_id", "logger", "message", "a.b", "", "logdrive.id", "größe"};

  private final LoggerContext context = new LoggerContext();
  private final List<Runnable> stops = new ArrayList<>();
  @TempDir private Path dir;

  private record Call(String template, Object[] arguments, Map<String, Object> fields) {}

  @AfterEach
  void close() {
    stops.forEach(Runnable::run);
  }

  /** Each call occurs often enough to be registered and to get a plan. */
  private static List<Call> calls() {
    Random random = new Random(1);
    List<Call> calls = new ArrayList<>();
    for (int number = 0; number < TEMPLATES; number++) {
      StringBuilder template = new StringBuilder();
      random.ints(1 + random.nextInt(6), 0, PIECES.length).forEach(at -> template.append(PIECES[at]));
      int placeholders = template.toString().split("\\{}", -1).length - 1;
      for (int shape = number % 10 == 0 ? 12 : 1; shape > 0; shape--) {
        Object[] arguments = new Object[random.nextInt(8) == 0 ? random.nextInt(4) : placeholders];
        Arrays.setAll(arguments, at -> value(random));
        Map<String, Object> fields = new LinkedHashMap<>();
        random.ints(random.nextInt(4), 0, NAMES.length).forEach(at -> fields.put(NAMES[at], value(random)));
        IntStream.range(0, number % 50 == 0 ? 70 : 0).forEach(at -> fields.put("field" + at, at));
        IntStream.range(0, 4).forEach(repeat -> calls.add(new Call(template.toString().intern(), arguments, fields)));
      }
    }
    Object[] large = new Object[20];
    Arrays.fill(large, "ü".repeat(16_000));
    IntStream.range(0, 3).forEach(repeat -> calls.add(new Call("{} ".repeat(large.length).intern(), large, Map.of())));
    return calls;
  }

  private static Object value(Random random) {
    Object[] from = random.nextInt(12) == 0 ? OBJECTS : VALUES;
    return from[random.nextInt(from.length)];
  }

  private String url(String file, String options) {
    return "file://" + dir.resolve(file) + "?name=shop&ring.dir=" + dir.resolve("rings") + "&" + options;
  }

  private io.logdrive.logback.LogdriveAppender logback(String url) {
    var appender = new io.logdrive.logback.LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url);
    appender.start();
    stops.add(appender::stop);
    context.getLogger("ROOT").addAppender(appender);
    return appender;
  }

  private LoggingEvent event(String template, Object[] arguments, Map<String, Object> fields) {
    LoggingEvent event = new LoggingEvent("", context.getLogger("shop.Cart"), Level.INFO, template, null, arguments);
    event.setTimeStamp(MILLIS);
    event.setMDCPropertyMap(Map.of());
    event.setCallerData(new StackTraceElement[0]);
    fields.forEach((name, value) -> event.addKeyValuePair(new org.slf4j.event.KeyValuePair(name, value)));
    return event;
  }

  @ParameterizedTest
  @ValueSource(strings = {"format=text", "format=json", "format=ecs", "format=otel", "format=otel&record.thread=true"})
  void logbackEqualsSlf4j(String options) throws IOException {
    var deferred = logback(url("deferred.log", options));
    var formatted = logback(url("formatted.log", options));
    // There is no caller, but the attributes are then passed one by one.
    formatted.setLocation(true);
    for (Call call : calls()) {
      deferred.doAppend(event(call.template, call.arguments, call.fields));
      formatted.doAppend(event(MessageFormatter.arrayFormat(call.template, call.arguments).getMessage(), null, call.fields));
    }
    assertSameLines(deferred.client(), formatted.client());
  }

  private io.logdrive.log4j2.LogdriveAppender log4j(String url) {
    var builder = io.logdrive.log4j2.LogdriveAppender.newBuilder();
    builder.setName(url);
    builder.setUrl(url);
    // There is no caller, but the attributes are then passed one by one.
    builder.setLocation(url.contains("formatted.log"));
    var appender = builder.build();
    stops.add(appender::stop);
    return appender;
  }

  private static Log4jLogEvent event(Message message, Map<String, Object> fields) {
    return Log4jLogEvent.newBuilder()
        .setLoggerName("shop.Cart")
        .setLevel(org.apache.logging.log4j.Level.INFO)
        .setTimeMillis(MILLIS)
        .setMessage(message)
        .setContextData(new SortedArrayStringMap(fields))
        .build();
  }

  @ParameterizedTest
  @ValueSource(strings = {"format=text", "format=ecs"})
  void log4jEqualsItsOwnFormatter(String options) throws IOException {
    var deferred = log4j(url("deferred.log", options));
    var formatted = log4j(url("formatted.log", options));
    for (Call call : calls()) {
      // With fewer arguments, Log4j prints a warning for each call.
      if (call.arguments.length >= call.template.split("\\{}", -1).length - 1) {
        deferred.append(event(new ParameterizedMessage(call.template, call.arguments), call.fields));
        String text = new ParameterizedMessage(call.template, call.arguments).getFormattedMessage();
        formatted.append(event(new SimpleMessage(text), call.fields));
      }
    }
    assertSameLines(deferred.client(), formatted.client());
  }

  @ParameterizedTest
  @ValueSource(strings = {"format=text", "format=ecs"})
  void aRecurringExceptionHasTheSameAttributes(String options) throws IOException {
    var logbacks = List.of(logback(url("deferred.log", options)), logback(url("formatted.log", options)));
    var log4js = List.of(log4j(url("deferred.log", options)), log4j(url("formatted.log", options)));
    logbacks.get(1).setLocation(true);
    Random random = new Random(2);
    for (int number = 0; number < 100; number++) {
      Throwable thrown = Failures.next(random);
      Log4jLogEvent log4jEvent = event(new SimpleMessage("failed"), Map.of()).asBuilder().setThrown(thrown).build();
      log4js.forEach(appender -> appender.append(log4jEvent));
      LoggingEvent logbackEvent = event("failed", null, Map.of());
      logbackEvent.setThrowableProxy(new ThrowableProxy(thrown));
      logbacks.forEach(appender -> appender.doAppend(logbackEvent));
    }
    assertEquals(lines(logbacks.get(1).client(), "formatted.log"), lines(logbacks.get(0).client(), "deferred.log"));
  }

  private static List<Call> callsWithSecrets() {
    String padding = "x".repeat(3000);
    return List.of(
        new Call("auth={}", new Object[] {SECRET}, Map.of()),
        new Call("pin={}", new Object[] {PIN}, Map.of()),
        new Call("{}={}", new Object[] {"auth", SECRET}, Map.of()),
        new Call("au{}={}", new Object[] {"th", SECRET}, Map.of()),
        new Call("auth=" + SECRET + " for {}", new Object[] {7}, Map.of()),
        new Call("got {}", new Object[] {"{\"card\":{\"number\":\"" + SECRET + "\"}}"}, Map.of()),
        new Call("got {}", new Object[] {Map.of("auth", SECRET)}, Map.of()),
        new Call("sent {}", new Object[] {"open, " + SECRET}, Map.of("http.Auth", "open, " + SECRET)),
        new Call("sent {}", new Object[] {PIN}, Map.of("pin", PIN)),
        new Call("order {}", new Object[] {7}, Map.of("url", "/pay?auth=" + SECRET)),
        new Call("order {}", new Object[] {7}, Map.of("card", "{\"number\":\"" + SECRET + "\"}")),
        // Truncation would cut out the name, and keep the end of the value.
        new Call("{} auth={}", new Object[] {padding, padding + SECRET}, Map.of()),
        new Call("{} {}", new Object[] {padding, SECRET}, Map.of("auth", SECRET)));
  }

  /** Logs each call through both frameworks, alone and with an exception that repeats its text. */
  private List<String> logSecrets(String file, String options) throws IOException {
    String url = url(file, "redact=auth,pin,card.number&" + options);
    var log4j = log4j(url);
    var logback = logback(url);
    logback.setLocation(file.equals("formatted.log"));

    for (Call call : callsWithSecrets()) {
      Throwable thrown = new IOException(MessageFormatter.arrayFormat(call.template, call.arguments).getMessage());
      thrown.setStackTrace(new StackTraceElement[] {new StackTraceElement("shop.Cart", "pay", "Cart.java", 42)});
      for (int repeat = 0; repeat < REPEATS; repeat++) {
        Log4jLogEvent log4jEvent = event(new ParameterizedMessage(call.template, call.arguments), call.fields);
        log4j.append(log4jEvent);
        log4j.append(log4jEvent.asBuilder().setThrown(thrown).build());

        LoggingEvent logbackEvent = event(call.template, call.arguments, call.fields);
        logback.doAppend(logbackEvent);
        logbackEvent.setThrowableProxy(new ThrowableProxy(thrown));
        logback.doAppend(logbackEvent);
      }
    }

    logback.client().dump();
    return lines(logback.client(), file);
  }

  private static void assertNoSecret(List<String> lines) {
    assertTrue(lines.size() >= 4 * REPEATS * callsWithSecrets().size(), "only " + lines.size() + " lines");
    for (String line : lines) {
      assertFalse(line.contains(SECRET) || line.contains(Long.toString(PIN)), line);
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"format=text", "format=json", "format=ecs", "format=otel", "layout={message}", "layout={message:.12} {fields}"})
  void redactMasksTheSameAsInFormattedCalls(String options) throws IOException {
    List<String> deferred = logSecrets("deferred.log", options);

    assertNoSecret(deferred);
    assertEquals(logSecrets("formatted.log", options), deferred);
  }

  @ParameterizedTest
  @ValueSource(strings = {"record.bytes_max=2KiB", "level=warn&recorder=info&recorder.bytes=1MiB"})
  void redactMasksTruncatedAndRecordedCalls(String options) throws IOException {
    assertNoSecret(logSecrets("deferred.log", "format=ecs&" + options));
  }

  @Test
  void redactDoesNotMakeTheCallFormat() throws Exception {
    var appender = logback("memory://?redact=auth");
    LoggingEvent event = null;
    for (int repeat = 0; repeat < REPEATS; repeat++) {
      event = event("sent {}", new Object[] {SECRET}, Map.of("auth", SECRET));
      appender.doAppend(event);
    }

    assertNull(formattedMessage().get(event));
    assertEquals("sent [REDACTED]", appender.client().takeRecords().get(REPEATS - 1).text());
  }

  @Test
  void redactMasksAStructuredArgumentOfARepeatedTemplate() {
    var appender = logback("memory://?redact=pin");
    for (int repeat = 0; repeat < REPEATS; repeat++) {
      appender.doAppend(event("sent {}", new Object[] {StructuredArguments.value("pin", 7)}, Map.of()));
    }

    List<String> texts = appender.client().takeRecords().stream().map(LoggedRecord::text).toList();
    assertEquals(Collections.nCopies(REPEATS, "sent [REDACTED]"), texts);
  }

  private void assertSameLines(Client deferred, Client formatted) throws IOException {
    List<String> actual = lines(deferred, "deferred.log");
    List<String> expected = lines(formatted, "formatted.log");
    assertEquals(formatted.stats().accepted(), expected.size());
    assertEquals(expected.size(), actual.size());
    for (int at = 0; at < expected.size(); at++) {
      assertEquals(withoutCut(expected.get(at)), withoutCut(actual.get(at)), "line " + at);
    }
  }

  /** An oversized record is cut a few bytes earlier if its numbers have become text by then. */
  private static String withoutCut(String line) {
    return line.length() < 100_000 ? line : line.substring(0, 10_000) + line.substring(line.length() - 10_000).replaceAll("\\d+", "");
  }

  private List<String> lines(Client client, String file) throws IOException {
    assertEquals(Code.OK, client.flush(Duration.ofMinutes(1)));
    return List.of(Files.readString(dir.resolve(file), StandardCharsets.UTF_8).split("\n"));
  }

  private static Field formattedMessage() throws NoSuchFieldException {
    Field field = LoggingEvent.class.getDeclaredField("formattedMessage");
    field.setAccessible(true);
    return field;
  }

  @Test
  void aRepeatedTemplateIsNotFormattedInTheCall() throws Exception {
    var appender = logback("memory://");
    LoggingEvent event = null;
    for (int number = 0; number < 3; number++) {
      event = event("order {} of {}", new Object[] {number, "ada"}, Map.of());
      appender.doAppend(event);
    }
    assertNull(formattedMessage().get(event));
    assertEquals("order 2 of ada", appender.client().takeRecords().get(2).text());

    event = event("order {} of {}", new Object[] {3, new StringBuilder("ada")}, Map.of());
    appender.doAppend(event);
    assertNotNull(formattedMessage().get(event));
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void aMessageThatAFilterHasMaskedStaysMasked(boolean isOwnFilter) throws Exception {
    var earlier = new ch.qos.logback.core.helpers.NOPAppender<ILoggingEvent>();
    earlier.start();
    if (!isOwnFilter) {
      context.getLogger("shop").addAppender(earlier);
    }
    var appender = logback("memory://");
    Field field = formattedMessage();
    (isOwnFilter ? appender : earlier)
        .addFilter(
            new Filter<>() {
              @Override
              public FilterReply decide(ILoggingEvent event) {
                assertDoesNotThrow(() -> field.set(event, "card ****"));
                return FilterReply.NEUTRAL;
              }
            });
    for (int number = 0; number < 3; number++) {
      context.getLogger("shop.Cart").callAppenders(event("card {}", new Object[] {"4111"}, Map.of()));
    }
    assertEquals(List.of("card ****"), appender.client().takeRecords().stream().map(LoggedRecord::text).distinct().toList());
  }

  @Test
  void aQueuedLog4jMessageKeepsItsTextIfItsArgumentsAreReused() {
    var appender = log4j("memory://");
    Object[] arguments = new Object[1];
    for (int number = 0; number < 3; number++) {
      arguments[0] = number;
      Message message = new ParameterizedMessage("order {}", arguments);
      // As an async logger does before it queues the event.
      message.getFormattedMessage();
      arguments[0] = -1;
      appender.append(event(message, Map.of()).asBuilder().setThreadId(Thread.currentThread().getId() + 1).build());
    }
    assertEquals(List.of("order 0", "order 1", "order 2"), appender.client().takeRecords().stream().map(LoggedRecord::text).toList());
  }

  @Test
  void levelRulesApplyToDeferredCalls() {
    var appender = logback("memory://?level=warn,shop=info");
    for (int number = 0; number < 6; number++) {
      LoggingEvent event = event("call {}", new Object[] {number}, Map.of());
      event.setLoggerName(number % 2 == 0 ? "shop.Cart" : "db");
      appender.doAppend(event);
    }
    assertEquals(List.of("call 0", "call 2", "call 4"), appender.client().takeRecords().stream().map(LoggedRecord::text).toList());
  }
}
