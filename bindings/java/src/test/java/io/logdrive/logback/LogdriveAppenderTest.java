package io.logdrive.logback;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.joran.JoranConfigurator;
import ch.qos.logback.core.joran.spi.JoranException;
import ch.qos.logback.core.layout.EchoLayout;
import ch.qos.logback.core.status.Status;
import com.fasterxml.jackson.annotation.JsonIgnore;
import io.logdrive.Client;
import io.logdrive.Logdrive;
import io.logdrive.support.Endless;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import io.logdrive.support.Timing;
import java.io.ByteArrayInputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.FileTime;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TimeZone;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import net.logstash.logback.argument.StructuredArguments;
import net.logstash.logback.marker.Markers;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.slf4j.Marker;
import org.slf4j.MarkerFactory;

class LogdriveAppenderTest {
  private Receiver receiver;
  private final LoggerContext context = new LoggerContext();
  private final Logger logger = context.getLogger("shop.Cart");

  @BeforeEach
  void open() throws Exception {
    receiver = new Receiver();
    context.setMDCAdapter(new ch.qos.logback.classic.util.LogbackMDCAdapter());
  }

  @AfterEach
  void close() throws Exception {
    context.stop();
    receiver.close();
  }

  /** By the file that users write. */
  private LogdriveAppender configure(String url, String more) throws JoranException {
    String file =
        "<configuration><appender name='drive' class='io.logdrive.logback.LogdriveAppender'><url>"
            + url.replace("&", "&amp;") + "</url>" + more + "</appender>"
            + "<root level='TRACE'><appender-ref ref='drive'/></root></configuration>";
    JoranConfigurator configurator = new JoranConfigurator();
    configurator.setContext(context);
    configurator.doConfigure(new ByteArrayInputStream(file.getBytes(StandardCharsets.UTF_8)));
    return (LogdriveAppender) context.getLogger("ROOT").getAppender("drive");
  }

  private List<Status> statuses(int level) {
    return context.getStatusManager().getCopyOfStatusList().stream()
        .filter(status -> status.getLevel() == level)
        .toList();
  }

  @Test
  void logstashMarkersAndArgumentsBecomeAttributes() throws Exception {
    LogdriveAppender appender = configure("memory://", "");
    logger.info(Markers.append("order", 7).and(Markers.appendEntries(Map.of("user", "ada"))), "paid");
    logger.info(Markers.aggregate(Markers.append("order", 8), MarkerFactory.getMarker("AUDIT")), "paid");
    logger.info("paid {}", StructuredArguments.keyValue("order", 9));
    assertEquals(
        List.of("paid 7 ada false", "paid 8 null true", "paid order=9 9 null false"),
        appender.client().takeRecords().stream()
            .map(it -> it.text() + " " + it.attributes().get("order") + " " + it.attributes().get("user") + " "
                + it.attributes().containsKey("markers"))
            .toList());
  }

  record User(String name, @JsonIgnore String password) {}

  /** The attributes of each record, without those that all have. */
  private static List<Map<String, String>> takeFields(LogdriveAppender appender) {
    List<Map<String, String>> fields = appender.client().takeRecords().stream().map(it -> it.attributes()).toList();
    for (Map<String, String> attributes : fields) {
      attributes.keySet().removeAll(List.of("logger", "thread", "event.time_ns"));
    }
    return fields;
  }

  @Test
  void logstashFieldsNeverShowTheTextOfAnApplicationsObject() throws Exception {
    LogdriveAppender appender = configure("memory://", "");
    User user = new User("ada", "sesame");
    logger.info(Markers.append("user", user), "login");
    logger.info("login", StructuredArguments.keyValue("user", Optional.of(user)));
    logger.info(Markers.appendEntries(Map.of("users", Map.of("all", List.of(user, 7)))), "login");
    logger.info(Markers.appendArray("users", user), "login");
    logger.info(Markers.appendFields(user), "login");
    String hidden = "(" + User.class.getName() + " needs an encoder)";
    assertEquals(
        List.of(
            Map.of("user", hidden),
            Map.of("user", hidden),
            Map.of("users", "{all=[" + hidden + ", 7]}"),
            Map.of("users", "[" + hidden + "]"),
            Map.of("markers", "LS_OBJECT_FIELDS")),
        takeFields(appender));
  }

  @Test
  void deferredAndNestedLogstashFieldsArrive() throws Exception {
    LogdriveAppender appender = configure("memory://", "");
    Marker parent = MarkerFactory.getDetachedMarker("AUDIT");
    parent.add(Markers.append("order", 7));
    logger.info("paid", StructuredArguments.defer(() -> StructuredArguments.keyValue("order", 7)));
    logger.info(Markers.defer(() -> Markers.append("order", Optional.of(7))), "paid");
    logger.info(parent, "paid");
    logger.info(Markers.append("order", 7).and(MarkerFactory.getMarker("AUDIT")), "paid");
    Map<String, String> order = Map.of("order", "7");
    Map<String, String> audited = Map.of("order", "7", "markers", "AUDIT");
    assertEquals(List.of(order, order, audited, audited), takeFields(appender));
  }

  @Test
  void aCircularLogstashValueIsTruncated() throws Exception {
    LogdriveAppender appender = configure("memory://", "");
    List<Object> circular = new ArrayList<>();
    circular.addAll(List.of(circular, circular, circular, circular));
    logger.info(Markers.append("value", circular), "paid");
    assertTrue(takeFields(appender).get(0).get("value").contains("[truncated]"));
  }

  @Test
  void aLayoutThatShowsTheLocationGetsIt(@TempDir Path directory) throws Exception {
    Path file = directory.resolve("app.log");
    configure("file://" + file + "?layout={level} {logger} {file}: {message}", "");
    logger.warn("slow");
    context.stop();
    assertEquals("WARN shop.Cart LogdriveAppenderTest.java: slow\n", Files.readString(file));
  }

  @Test
  void aFileGetsExactlyTheLineOfAnEncoder(@TempDir Path directory) throws Exception {
    Path file = directory.resolve("app.log");
    configure("file://" + file, "<encoder><pattern>%-5level %logger - %msg%n%ex{1}</pattern></encoder>");
    logger.warn("slow", new IllegalStateException("outer"));
    context.stop();
    List<String> lines = Files.readAllLines(file);
    assertEquals(List.of("WARN  shop.Cart - slow", "java.lang.IllegalStateException: outer"), lines.subList(0, 2));
    assertEquals(3, lines.size());
  }

  @Test
  void theLocalTimeZoneIsThatOfTheJvm(@TempDir Path directory) throws Exception {
    TimeZone original = TimeZone.getDefault();
    Path file = directory.resolve("app.log");
    try {
      for (String zone : List.of("Asia/Kolkata", "GMT-03:30")) {
        TimeZone.setDefault(TimeZone.getTimeZone(zone));
        try (Client client = Logdrive.open("file://" + file + "?time_zone=local&layout={time:%z}")) {
          client.logger().info("");
        }
      }
    } finally {
      TimeZone.setDefault(original);
    }
    assertEquals("+0530\n-0330\n", Files.readString(file));
  }

  @Test
  void everythingOfAnEventTravels() throws Exception {
    configure(receiver.url(), "<stream>shop</stream><option>linger=1ms</option>");
    context.getMDCAdapter().put("request", "r-1");
    logger.atWarn()
        .addMarker(MarkerFactory.getMarker("SLOW"))
        .addKeyValue("status", 503)
        .setCause(new IllegalStateException("outer", new RuntimeException("inner")))
        .log("{} of {}", "grüße", 2);
    context.getMDCAdapter().remove("request");
    context.stop();
    String record = receiver.record("\"value\":\"grüße of 2\"");
    for (String part :
        List.of("\"topic\":\"shop\"", "\"severity\":\"WARN\"", "\"logger\":\"shop.Cart\"", "\"request\":\"r-1\"",
            "\"thread\":\"" + Thread.currentThread().getName() + "\"", "\"markers\":\"SLOW\"", "\"status\":\"503\"",
            "\"exception.type\":\"java.lang.IllegalStateException\"", "\"exception.message\":\"outer\"",
            "Caused by: java.lang.RuntimeException: inner", "everythingOfAnEventTravels")) {
      assertTrue(record.contains(part), part + " in " + record);
    }
    assertEquals(19, record.split("\"event.time_ns\":\"")[1].indexOf('"'), "nanoseconds since 1970");
    assertEquals(List.of(), statuses(Status.ERROR));
  }

  @Test
  void aRecordSaysWhichStatementMadeIt() throws Exception {
    configure(receiver.url(), "<option>template=text</option>");
    logger.info("{} of {}", 1, 2);
    logger.info("nothing to fill in");
    context.stop();
    assertTrue(receiver.record("\"value\":\"1 of 2\"").contains("\"template\":\"{} of {}\""));
    assertFalse(receiver.record("\"value\":\"nothing to fill in\"").contains("template"));
  }

  @Test
  void levelsAreMapped() throws Exception {
    configure(receiver.url(), "");
    logger.trace("at TRACE");
    logger.debug("at DEBUG");
    logger.info("at INFO");
    logger.warn("at WARN");
    logger.error("at ERROR");
    context.stop();
    for (String level : List.of("TRACE", "DEBUG", "INFO", "WARN", "ERROR")) {
      assertTrue(receiver.record("\"at " + level + "\"").contains("\"severity\":\"" + level + "\""));
    }
  }

  @Test
  void anEncoderMakesTheWholeRecord() throws Exception {
    configure(receiver.url(), "<encoder><pattern>%level %logger %msg%n</pattern></encoder>");
    logger.info("text");
    context.stop();
    assertEquals(List.of("INFO shop.Cart text"), receiver.texts());
    assertTrue(receiver.record("text").contains("\"attributes\":{}"));
  }

  @Test
  void theAccessAppenderNeedsALayoutAndTakesAnyEvent() throws Exception {
    LogdriveAccessAppender<Object> appender = new LogdriveAccessAppender<>();
    appender.setContext(context);
    appender.setUrl(receiver.url());
    appender.start();
    assertTrue(statuses(Status.ERROR).toString().contains("needs an <encoder>"), statuses(Status.ERROR)::toString);
    appender.setLayout(new EchoLayout<>());
    appender.start();
    appender.doAppend("GET /cart 200");
    appender.stop();
    assertEquals(List.of("GET /cart 200"), receiver.texts());
  }

  @Test
  void aRefusedRecordIsReportedOnceAndNeverThrown() throws Exception {
    LogdriveAppender appender = configure(receiver.url() + "&record.truncate=false&warnings=false", "");
    for (int number = 0; number < 3; number++) {
      logger.info("x".repeat(300_000));
    }
    logger.info("{}", new Object() {
      @Override
      public String toString() {
        throw new IllegalStateException("on purpose");
      }
    });
    assertEquals(3, appender.client().stats().value("refused.record_too_large"));
    List<Status> warnings = statuses(Status.WARN);
    assertEquals(1, warnings.size(), warnings::toString);
    assertTrue(warnings.get(0).getMessage().contains("record.bytes_max"), warnings::toString);
    context.stop();
    assertEquals(1, receiver.verified());
  }

  @Test
  void anObjectWhoseTextNeverEndsCostsItsTextAndNothingElse() throws Exception {
    configure(receiver.url(), "");
    logger.atError().addKeyValue("order", new Endless()).log("payment failed");
    context.stop();
    String record = receiver.record("payment failed");
    assertTrue(record.contains("Endless threw java.lang.StackOverflowError"), record);
  }

  /**
   * Logback stops all appenders before it starts the new ones: what waits there keeps every other
   * one from logging.
   */
  @Test
  void aStopWaitsForNoReceiverThatIsAway() throws Exception {
    receiver.kill();
    LogdriveAppender appender = configure(receiver.url(), "");
    Client client = appender.client();
    logger.info("stored");
    context.reset();
    assertFalse(client.stats().values().isEmpty(), "the client still tries, in the background");
    client.close(Duration.ZERO);
    String said = statuses(Status.WARN).toString();
    assertTrue(said.contains("cannot reach") && said.contains(receiver.address() + ": ") && said.contains("refused"), said);
  }

  /** Records how long each stop took. */
  public static class Timed extends LogdriveAppender {
    static final BlockingQueue<Duration> STOPS = new LinkedBlockingQueue<>();

    @Override
    public void stop() {
      long start = System.nanoTime();
      boolean wasStarted = isStarted();
      super.stop();
      if (wasStarted) {
        STOPS.add(Duration.ofNanos(System.nanoTime() - start));
      }
    }
  }

  /** Detecting the stall would take 500 ms. */
  @Test
  @Tag("timed")
  void aScanDoesNotWaitToDetectAStall() throws Exception {
    receiver.pause();
    Path file = receiver.dir().resolve("scanned.xml");
    Files.writeString(
        file,
        "<configuration scan='true' scanPeriod='20 milliseconds'><appender name='drive' class='" + Timed.class.getName()
            + "'><url>" + receiver.url().replace("&", "&amp;") + "</url></appender>"
            + "<root><appender-ref ref='drive'/></root></configuration>");
    LoggerContext scanning = new LoggerContext();
    scanning.setMDCAdapter(context.getMDCAdapter());
    JoranConfigurator configurator = new JoranConfigurator();
    configurator.setContext(scanning);
    configurator.doConfigure(file.toFile());
    scanning.getLogger("app").info("waits");
    Timed.STOPS.clear();
    Path empty = Files.writeString(file.resolveSibling("empty.xml"), "<configuration/>");
    Files.setLastModifiedTime(empty, FileTime.from(Instant.now().plusSeconds(60)));
    Files.move(empty, file, StandardCopyOption.ATOMIC_MOVE);
    Duration stop = Timed.STOPS.poll(Program.PATIENCE_SECONDS, TimeUnit.SECONDS);
    scanning.stop();
    assertNotNull(stop, "the scan has not stopped the appender");
    Timing.assertBelow(Duration.ofMillis(400), stop, "the stop");
    receiver.resume();
    assertTrue(receiver.texts().contains("waits"));
  }

  @Test
  void variablesWithoutAValueAreNamed() throws Exception {
    String url = receiver.url().replace("/java-tests?", "/${TOPIC}?");
    configure(url, "<option>name=${NAME}</option><stream>${STREAM}</stream>");
    List<Status> warnings = statuses(Status.WARN);
    for (String name : List.of("TOPIC", "NAME", "STREAM")) {
      long count = warnings.stream().filter(it -> it.getMessage().contains(name + "_IS_UNDEFINED")).count();
      assertEquals(1, count, () -> name + " in " + warnings);
    }
  }

  @Test
  void aWrongConfigurationIsAStatusAndTheApplicationRunsOn() throws Exception {
    LogdriveAppender appender = configure("receivers://h:1/t?codecc=lz4", "");
    assertFalse(appender.isStarted());
    logger.info("nowhere");
    assertTrue(statuses(Status.ERROR).get(0).getMessage().contains("codecc"), statuses(Status.ERROR)::toString);
    assertNull(appender.client());
    appender.stop();
  }

  @Test
  void eventsBehindAStopAreDroppedQuietly() throws Exception {
    LogdriveAppender appender = configure(receiver.url(), "");
    logger.info("before");
    appender.stop();
    appender.stop();
    logger.info("after");
    assertNull(appender.client());
    appender.start();
    logger.info("again");
    context.stop();
    assertEquals(List.of("before", "again"), receiver.texts());
  }

  /** T31: what the old appender accepted and what the new one accepts arrives. */
  @Test
  void aReconfigurationUnderLoadLosesNothingThatWasAccepted() throws Exception {
    LogdriveAppender first = configure(receiver.url(), "");
    AtomicBoolean isEnough = new AtomicBoolean();
    AtomicLong logged = new AtomicLong();
    Thread load =
        new Thread(
            () -> {
              while (!isEnough.get()) {
                logger.setLevel(Level.INFO);
                logger.info("record {}", logged.getAndIncrement());
              }
            });
    load.start();
    for (int round = 0; round < 3; round++) {
      long before = logged.get();
      Program.await("the load goes on", () -> logged.get() > before + 500);
      LogdriveAppender old = round == 0 ? first : (LogdriveAppender) context.getLogger("ROOT").getAppender("drive");
      context.reset();
      assertFalse(old.isStarted());
      configure(receiver.url(), "");
    }
    long before = logged.get();
    Program.await("the load goes on", () -> logged.get() > before + 500);
    isEnough.set(true);
    load.join();
    context.stop();
    receiver.verified();
    List<String> texts = receiver.texts();
    assertEquals(texts.size(), texts.stream().distinct().count());
    assertTrue(texts.size() > 2_000, texts.size() + " records");
    assertEquals(List.of(), statuses(Status.ERROR));
  }
}
