package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import ch.qos.logback.core.encoder.LayoutWrappingEncoder;
import io.logdrive.logback.LogdriveAppender;
import io.logdrive.micrometer.LogdriveMetrics;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The behaviour that docs/sdk.md promises for every language, in Java. */
class ContractTest {
  private static final Duration TIMEOUT = Duration.ofSeconds(Program.PATIENCE_SECONDS);

  private final LoggerContext context = new LoggerContext();

  private LogdriveAppender appender(String url) {
    LogdriveAppender appender = new LogdriveAppender();
    context.setMDCAdapter(new LogbackMDCAdapter());
    appender.setContext(context);
    appender.setUrl(url);
    appender.setMdcKey("customer");
    appender.start();
    context.getLogger("app").addAppender(appender);
    return appender;
  }

  @Test
  void cyclicAndHugeValuesAreBounded() {
    Map<String, Object> order = new HashMap<>();
    order.put("lines", List.of(order, new int[] {1}, Path.of("/a")));
    Object huge = Collections.nCopies(Integer.MAX_VALUE, Collections.nCopies(Integer.MAX_VALUE, "x"));
    try (Client client = Logdrive.open("memory://?format=ecs")) {
      assertEquals(Code.OK, client.logger().log(Severity.INFO, "placed", "order", order, "huge", huge));
      Map<String, String> attributes = client.takeRecords().get(0).attributes();
      assertEquals("{\"lines\":[\"[circular]\",[1],\"/a\"]}", attributes.get("order"));
      assertTrue(attributes.get("huge").endsWith("\"x\",\"[truncated]\"]]"));
    }
  }

  @Test
  void keyedRecordsAreCapturedAndRedacted() {
    Client client = Logdrive.open("memory://?redact=password");
    client.stream("audit").logKeyed(Severity.WARN, "ada", "login", "user", Map.of("password", "a, b"));
    client.close();
    LoggedRecord record = client.takeRecords().get(0);
    assertEquals("WARN login {user={\"password\":\"[REDACTED]\"}}", record.toString());
    assertEquals(List.of("audit", "ada"), List.of(record.topic(), record.key()));
  }

  @Test
  void theFallbackCapturesAndRedactsToo() {
    Client client = new Client("no library", Map.of("url", "memory://?redact=password"));
    client.logger().log(Severity.INFO, "login", "password", "sesame", "user", Map.of("password", "sesame"));
    assertEquals("[INFO login {password=[REDACTED], user={password [REDACTED]}]", client.takeRecords().toString());
  }

  @Test
  void anAppenderKeepsAnOversizedErrorDespiteAFullMdc() {
    Client client = appender("memory://").client();
    context.getMDCAdapter().put("customer", "ada");
    for (int number = 0; number < 70; number++) {
      context.getMDCAdapter().put("entry" + number, "value");
    }
    context.getLogger("app").error("failed", new RuntimeException("x".repeat(5_000_000), new Error("root cause")));
    context.stop();
    LoggedRecord record = client.takeRecords().get(0);
    assertEquals(List.of("failed", "ada", "true"), List.of(record.text(), record.key(), record.attributes().get("truncated")));
    assertTrue(record.attributes().get("exception.stacktrace").contains("root cause"));
  }

  @Test
  void anOutageBecomesAStatusAndCloseReportsTheBacklog(@TempDir Path dir) throws Exception {
    try (Socket closed = new Socket()) {
      closed.bind(new InetSocketAddress("127.0.0.1", 0));
      Client client = appender("receivers://127.0.0.1:" + closed.getLocalPort() + "/down?ring.dir=" + dir).client();
      context.getLogger("app").info("waits");
      Program.await("a warning", () -> context.getStatusManager().getCopyOfStatusList().toString().contains("cannot deliver"));
      List<String> warnings = new CopyOnWriteArrayList<>();
      client.onWarning(warning -> warnings.add(warning.kind() + " " + warning.count()));
      assertFalse(client.flushChecked(Duration.ZERO).isComplete());
      assertEquals(Code.DEADLINE_EXCEEDED, client.close(Duration.ZERO));
      assertEquals(List.of("undelivered 1"), warnings);
    }
  }

  @Test
  void eventsThatCannotBeEncodedAreCountedAndReported() throws Exception {
    try (Receiver receiver = new Receiver()) {
      LogdriveAppender appender = appender(receiver.url());
      appender.setEncoder(
          new LayoutWrappingEncoder<>() {
            @Override
            public byte[] encode(ILoggingEvent event) {
              throw new IllegalStateException("on purpose");
            }
          });
      for (int number = 0; number < 50; number++) {
        context.getLogger("app").info("lost");
      }
      assertEquals("OK, dropped 0, refused 50", appender.client().flushChecked(TIMEOUT).toString());
      appender.stop();
      Receiver.awaitClosers();
      List<?> statuses = context.getStatusManager().getCopyOfStatusList();
      assertTrue(statuses.size() <= 3 && statuses.toString().matches("(?s).*cannot encode.*refused.*"), statuses.toString());
    }
  }

  @Test
  void metricsCountTheLostRecordsOfAnEarlierRun() throws Exception {
    try (Receiver receiver = new Receiver()) {
      receiver.kill();
      Client earlier = Logdrive.open(receiver.url());
      earlier.logger().info("lost");
      Program.await("it is spooled", () -> earlier.stats().value("stored_bytes") > 0);
      earlier.close(Duration.ofMillis(100));
      Program.output(List.of("find", receiver.dir() + "/spool", "-name", "*.seg", "-delete"));
      receiver.restart();
      try (Client client = Logdrive.open(receiver.url())) {
        SimpleMeterRegistry registry = new SimpleMeterRegistry();
        new LogdriveMetrics(() -> client).bindTo(registry);
        Program.await("it is counted", () -> registry.get("logdrive.records.dropped").functionCounter().count() == 1);
        assertEquals(1, client.stats().lostTotal());
        assertEquals(0, client.stats().dropped());
        client.close(TIMEOUT);
        assertEquals(1, client.stats().lostTotal());
      }
    }
  }

  @Test
  void aClientThatCannotUseItsStateDirIsNotCrashSafe(@TempDir Path dir) throws Exception {
    // A file takes the place of the directory for the rings.
    Files.createFile(Files.createDirectories(dir.resolve("state/shop")).resolve("@slots"));
    String options = "name=shop&state.dir=" + dir + "/state&spool.dir=" + dir + "/spool";

    try (Receiver receiver = new Receiver();
        Client client = Logdrive.open("receivers://" + receiver.address() + "/app?" + options)) {
      SimpleMeterRegistry registry = new SimpleMeterRegistry();
      new LogdriveMetrics(() -> client).bindTo(registry);

      assertEquals(0, client.stats().value("arena_is_private"));
      assertEquals(0, registry.get("logdrive.crash.safe").gauge().value());
    }
  }

  @Test
  void flushAndMetricsReportLossesAcrossReconfiguration() throws Exception {
    List<Client> clients = new ArrayList<>();
    SimpleMeterRegistry registry = new SimpleMeterRegistry();
    new LogdriveMetrics(() -> clients.get(0)).bindTo(registry);
    try (Receiver receiver = new Receiver()) {
      for (int round = 1; round <= 2; round++) {
        try (Client client = Logdrive.open(receiver.url())) {
          clients.add(0, client);
          client.logger().info("fits");
          client.logger().log(Severity.INFO, new byte[300_000]);
          assertEquals("OK, dropped 0, refused 1", client.flushChecked(TIMEOUT).toString());
          assertTrue(client.flushChecked(TIMEOUT).isComplete());
          assertEquals(round, registry.get("logdrive.records.refused").functionCounter().count());
          assertEquals(2 * round - 1, registry.get("logdrive.records.delivered").functionCounter().count());
          assertEquals(1, registry.get("logdrive.crash.safe").gauge().value());
          client.logger().info("after the last scrape");
        }
      }
    }
  }
}
