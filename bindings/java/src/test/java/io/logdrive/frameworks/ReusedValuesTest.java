package io.logdrive.frameworks;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertIterableEquals;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.encoder.PatternLayoutEncoder;
import ch.qos.logback.classic.spi.LoggingEvent;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import io.logdrive.Client;
import io.logdrive.Code;
import java.io.IOException;
import java.nio.charset.Charset;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.core.layout.PatternLayout;
import org.apache.logging.log4j.message.ParameterizedMessage;
import org.apache.logging.log4j.util.SortedArrayStringMap;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.slf4j.event.KeyValuePair;

/**
 * Random sequences of similar events give the same records as without reuse of the previous call's values.
 * The reference is the framework's formatter, or an appender with {@code location}, which passes its
 * attributes one by one.
 */
class ReusedValuesTest {
  private static final long SEED = Long.getLong("seed", 1);
  private static final int EVENTS = 2000;
  private static final String TEMPLATE = "order {} of {}";
  private static final String PATTERN = "%d %m [%t] %X{user} %X";
  private static final String[] NAMES = {"user", "tenant", "zone"};
  private static final String[] TEXTS = {"ada", "bob", "zoë", "ßa", "😀", "grace", "x".repeat(300)};
  /** The first is too long to be kept, and the second makes the buffer release its array. */
  private static final String[] LONG_TEXTS = {"y".repeat(1100), "z".repeat(40_000)};

  private final Random random = new Random(SEED);
  private final LoggerContext context = new LoggerContext();
  private final List<Runnable> stops = new ArrayList<>();
  private final Map<String, String> entries = new TreeMap<>();
  private final Map<String, String> view = Collections.unmodifiableMap(entries);
  private long millis = 1_700_000_000_000L;
  private String thread = "main";
  @TempDir private Path dir;

  /** An argument that runs an action while it is formatted. */
  private record Acting(Runnable action) {
    @Override
    public String toString() {
      action.run();
      return "acting";
    }
  }

  @BeforeEach
  void open() {
    context.setMDCAdapter(new LogbackMDCAdapter());
  }

  @AfterEach
  void close() {
    stops.forEach(Runnable::run);
  }

  private String pick(String[] all) {
    return all[random.nextInt(all.length)];
  }

  private String nextText() {
    return pick(random.nextInt(100) == 0 ? LONG_TEXTS : TEXTS);
  }

  /** Changes at most one of the values that consecutive events share. */
  private void advance() {
    String name = pick(NAMES);
    switch (random.nextInt(8)) {
      case 0 -> millis++;
      case 1 -> thread = nextText();
      case 2, 3 -> put(name, nextText());
      case 4 -> {
        entries.remove(name);
        context.getMDCAdapter().remove(name);
      }
      default -> {}
    }
  }

  private void put(String name, String value) {
    entries.put(name, value);
    context.getMDCAdapter().put(name, value);
  }

  private String url(String file) {
    return "file://" + dir.resolve(file) + "?name=shop&ring.dir=" + dir.resolve("rings");
  }

  private List<String> lines(Client client, String file) throws IOException {
    assertEquals(Code.OK, client.flush(Duration.ofMinutes(1)));
    return Files.readAllLines(dir.resolve(file));
  }

  private void assertSameRecords(Client reference, Client reusing) throws IOException {
    List<String> expected = lines(reference, "reference");
    assertEquals(reference.stats().accepted(), expected.size());
    assertIterableEquals(expected, lines(reusing, "fields"), "seed " + SEED);
  }

  private static String line(byte[] encoded) {
    return new String(encoded, 0, encoded.length - 1, UTF_8);
  }

  private PatternLayoutEncoder encoder(Charset charset) {
    PatternLayoutEncoder encoder = new PatternLayoutEncoder();
    encoder.setContext(context);
    encoder.setPattern(PATTERN + " %kvp%n");
    encoder.setCharset(charset);
    encoder.start();
    return encoder;
  }

  private io.logdrive.logback.LogdriveAppender logback(String file, PatternLayoutEncoder encoder) {
    var appender = new io.logdrive.logback.LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url(file));
    appender.setEncoder(encoder);
    appender.setMdcKey("tenant");
    appender.setLocation(file.equals("reference"));
    appender.start();
    stops.add(appender::stop);
    context.getLogger("ROOT").addAppender(appender);
    return appender;
  }

  private LoggingEvent logbackEvent(String template, Object... arguments) {
    LoggingEvent event = new LoggingEvent("", context.getLogger("shop"), Level.INFO, template, null, arguments);
    event.setTimeStamp(millis);
    event.setThreadName(thread);
    event.setCallerData(new StackTraceElement[0]);
    return event;
  }

  private LoggingEvent nextLogbackEvent() {
    advance();
    LoggingEvent event = logbackEvent(TEMPLATE, random.nextInt(), nextText());
    if (random.nextInt(4) == 0) {
      event.setMDCPropertyMap(view);
    }
    if (random.nextInt(8) == 0) {
      event.addKeyValuePair(new KeyValuePair("item", random.nextBoolean() ? 7 : nextText()));
    }
    return event;
  }

  @Test
  void logbackFields() throws IOException {
    var reusing = logback("fields", null);
    var reference = logback("reference", null);

    for (int count = 0; count < EVENTS; count++) {
      LoggingEvent event = nextLogbackEvent();
      reusing.doAppend(event);
      reference.doAppend(event);
    }
    assertSameRecords(reference.client(), reusing.client());
  }

  @Test
  void logbackFieldsAroundTheLimitOfValues() throws IOException {
    var reusing = logback("fields", null);
    var reference = logback("reference", null);

    for (int count = 0; count < 70; count++) {
      put("field" + count / 2, pick(TEXTS));
      LoggingEvent event = logbackEvent("{} {} {} {} {} {} {} {}", 1, 2, 3, 4, 5, 6, 7, nextText());
      reusing.doAppend(event);
      reference.doAppend(event);
    }
    assertSameRecords(reference.client(), reusing.client());
  }

  @Test
  void logbackLinesBetweenFailedCallsAndChangesOfCharset() throws IOException {
    PatternLayoutEncoder encoder = encoder(UTF_8);
    var appender = logback("lines", encoder);
    List<String> expected = new ArrayList<>();
    Object failing = new Acting(() -> Integer.parseInt("not a number"));

    for (int count = 0; count < EVENTS; count++) {
      if (random.nextInt(100) == 0) {
        encoder = encoder(random.nextBoolean() ? UTF_8 : US_ASCII);
        appender.setEncoder(encoder);
      }
      if (random.nextInt(20) == 0) {
        LoggingEvent failed = nextLogbackEvent();
        failed.addKeyValuePair(new KeyValuePair("item", failing));
        appender.doAppend(failed);
      }

      LoggingEvent event = nextLogbackEvent();
      appender.doAppend(event);
      expected.add(line(encoder.encode(event)));
    }

    // The other lines report the failed calls.
    List<String> actual = lines(appender.client(), "lines").stream().filter(line -> line.contains(" order ")).toList();
    assertIterableEquals(expected, actual, "seed " + SEED);
  }

  private io.logdrive.log4j2.LogdriveAppender log4j(String file, PatternLayout layout) {
    var builder = io.logdrive.log4j2.LogdriveAppender.newBuilder();
    builder.setName(file).setUrl(url(file)).setLayout(layout);
    builder.setLocation(file.equals("reference"));
    var appender = builder.build();
    appender.start();
    stops.add(appender::stop);
    return appender;
  }

  private LogEvent log4jEvent(Object argument) {
    return Log4jLogEvent.newBuilder()
        .setLoggerName("shop")
        .setLevel(org.apache.logging.log4j.Level.INFO)
        .setTimeMillis(millis)
        .setThreadName(thread)
        .setContextData(new SortedArrayStringMap(entries))
        .setMessage(new ParameterizedMessage(TEMPLATE, 7, argument))
        .build();
  }

  @Test
  void log4jFieldsWithCallsInsideCalls() throws IOException {
    var reusing = log4j("fields", null);
    var reference = log4j("reference", null);

    for (int count = 0; count < EVENTS; count++) {
      LogEvent inner = log4jEvent(nextText());
      advance();
      boolean isNested = random.nextInt(8) == 0;
      String text = nextText();
      for (var appender : List.of(reusing, reference)) {
        Object argument = isNested ? new Acting(() -> appender.append(inner)) : text;
        appender.append(log4jEvent(argument));
      }
    }
    assertSameRecords(reference.client(), reusing.client());
  }

  @Test
  void log4jLinesOfTwoAppendersWithOneClient() throws IOException {
    var layouts = PatternLayout.newBuilder().withPattern(PATTERN + "%n");
    var utf8 = log4j("lines", layouts.withCharset(UTF_8).build());
    var ascii = log4j("lines", layouts.withCharset(US_ASCII).build());
    List<String> expected = new ArrayList<>();

    for (int count = 0; count < EVENTS; count++) {
      advance();
      LogEvent event = log4jEvent(nextText());
      var appender = random.nextBoolean() ? utf8 : ascii;
      appender.append(event);
      expected.add(line(appender.getLayout().toByteArray(event)));
    }
    assertIterableEquals(expected, lines(utf8.client(), "lines"), "seed " + SEED);
  }
}
