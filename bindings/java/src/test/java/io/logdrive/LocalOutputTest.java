package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.logdrive.jul.LogdriveHandler;
import io.logdrive.micrometer.LogdriveMetrics;
import io.logdrive.support.Program;
import io.logdrive.support.Timing;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.logging.log4j.core.LoggerContext;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Appenders and metrics with a healthy file, alone or beside a destination that is down. */
class LocalOutputTest {
  /** Bound but not listening, so that connections are refused. */
  @AutoClose private final Socket down = new Socket();

  @TempDir private Path dir;

  @BeforeEach
  void bind() throws Exception {
    down.bind(new InetSocketAddress("127.0.0.1", 0));
  }

  private String file() {
    return "file://" + dir + "/app.log?ring.dir=" + dir + "/ring&warnings=false";
  }

  private Map<String, String> kafka() {
    return Map.of("destination.central", "kafka://127.0.0.1:" + down.getLocalPort() + "/app");
  }

  private long lines() throws Exception {
    try (Stream<String> lines = Files.lines(dir.resolve("app.log"))) {
      return lines.count();
    }
  }

  /** The smallest rings fill at once. {@code -Dburst.records} selects a larger burst. */
  @Test
  void aBurstOfFourThreadsLosesNothing() throws Exception {
    int each = Integer.getInteger("burst.records", 40_000) / 4;
    String rings = System.getProperty("burst.records") == null ? "&ring.bytes_max=1MiB" : "";
    var appender = io.logdrive.log4j2.LogdriveAppender.newBuilder().setName("drive").setUrl(file() + rings).build();
    appender.start();
    try (LoggerContext context = new LoggerContext("burst")) {
      var logger = context.getLogger("shop");
      logger.addAppender(appender);
      logger.setAdditive(false);
      logger.setLevel(org.apache.logging.log4j.Level.INFO);
      Runnable burst = () -> IntStream.range(0, each).forEach(n -> logger.info("order {} is paid", n));
      List<Thread> threads = Stream.generate(() -> new Thread(burst)).limit(4).toList();
      threads.forEach(Thread::start);
      for (Thread thread : threads) {
        thread.join();
      }
      appender.stop();
    }
    assertEquals(0, appender.client().latestStats().refused());
    assertEquals(4 * each, lines());
  }

  @Test
  @Tag("timed")
  void eachFlushWaitsForTheFileButNotForAnOutage() throws Exception {
    LogdriveHandler handler = new LogdriveHandler(file(), kafka(), null);
    Duration quickest = Duration.ofDays(1);
    for (int count = 1; count <= 50; count++) {
      handler.publish(new LogRecord(Level.INFO, "order " + count));
      long start = System.nanoTime();
      handler.flush();
      Duration taken = Duration.ofNanos(System.nanoTime() - start);
      quickest = taken.compareTo(quickest) < 0 ? taken : quickest;
      assertEquals(count, lines());
    }
    // A wait for the outage takes 100 ms every time.
    Timing.assertBelow(Duration.ofMillis(50), quickest, "the quickest flush");
    handler.client().close(Duration.ZERO);
    handler.close();
  }

  @Test
  void eachDestinationHasItsStatisticsProblemsAndMeters() {
    AtomicReference<Client> current = new AtomicReference<>();
    SimpleMeterRegistry registry = new SimpleMeterRegistry();
    new LogdriveMetrics(current::get).bindTo(registry);
    Client client = Logdrive.open(file(), kafka());
    current.set(client);
    client.logger().info("to both");
    Program.await("the file has the record", () -> client.health().get(0).stats().delivered() == 1);
    Program.await("the record waits for Kafka", () -> client.health().get(1).stats().stored() == 1);
    Program.await("the outage is known", () -> !client.health().get(1).problems().isEmpty());

    List<DestinationHealth> health = client.health();
    assertEquals(List.of("main", "central"), health.stream().map(DestinationHealth::name).toList());
    assertEquals(List.of(), health.get(0).problems());
    Problem problem = health.get(1).problems().get(0);
    assertEquals("offline", problem.kind());
    assertTrue(problem.message().contains("127.0.0.1:" + down.getLocalPort()), problem::message);

    assertEquals(2, registry.get("logdrive.destinations").gauge().value());
    for (String name : List.of("main", "central")) {
      int waiting = name.equals("central") ? 1 : 0;
      assertEquals(waiting, registry.get("logdrive.destination.problems").tag("destination", name).gauge().value());
      assertEquals(waiting, registry.get("logdrive.destination.records.stored").tag("destination", name).gauge().value());
    }
    client.close(Duration.ZERO);
    var delivered = registry.get("logdrive.destination.records.delivered").tag("destination", "main");
    assertEquals(1, delivered.functionCounter().count());
  }
}
