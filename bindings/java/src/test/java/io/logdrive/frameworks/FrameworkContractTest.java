package io.logdrive.frameworks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import io.logdrive.support.Timing;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/**
 * Runs one scenario through each framework's own file appenders: without logdrive, with it, and with
 * it during a stall and an outage. The files must not differ, and what they show must arrive.
 */
@Tag("frameworks")
class FrameworkContractTest {
  private static final DateTimeFormatter TIME = DateTimeFormatter.ofPattern("yyyy-MM-dd HH:mm:ss.SSS").withZone(ZoneOffset.UTC);
  static final int EVENTS = 1 + 2 * (Scenario.ORDERS + 2);
  /** Below one {@code close.deadline}, and below two seconds for each flush of a round. */
  private static final Duration ROUNDS_MAX = Duration.ofSeconds(18);

  /** A configuration's lines that start with {@code +} add logdrive. */
  enum Framework {
    LOGBACK(LogbackScenario.class, "logback.xml", "-Dlogback.configurationFile=logback.xml"),
    // The second property is that of Log4j 3.
    LOG4J(Log4jScenario.class, "log4j2.xml", "-Dlog4j.configurationFile=log4j2.xml", "-Dlog4j.configuration.location=log4j2.xml"),
    JULI(JulScenario.class, "juli.properties", "-Djava.util.logging.manager=org.apache.juli.ClassLoaderLogManager",
        "-Djava.util.logging.config.file=juli.properties"),
    JBOSS(JbossScenario.class, "logging.properties", "-Djava.util.logging.manager=org.jboss.logmanager.LogManager",
        "-Dorg.jboss.logging.provider=jboss", "-Dlogging.configuration=file:logging.properties");

    final Class<?> scenario;
    final String configuration;
    final List<String> flags;

    Framework(Class<?> scenario, String configuration, String... flags) {
      this.scenario = scenario;
      this.configuration = configuration;
      this.flags = List.of(flags);
    }
  }

  @ParameterizedTest
  @EnumSource
  @Tag("timed")
  void filesAreUnchangedAndTheirContentArrives(Framework framework, @TempDir Path alone) throws Exception {
    String output = run(framework, alone, null, false);
    assertEquals(EVENTS, entries(alone, "full.log").size(), output);
    assertFalse(entries(alone, "masked.log").toString().contains(Scenario.CARD));
    for (boolean isTroubled : new boolean[] {false, true}) {
      try (Receiver receiver = new Receiver()) {
        Path dir = receiver.dir();
        String printed = run(framework, dir, receiver, isTroubled);
        if (isTroubled) {
          receiver.drain(receiver.url());
          assertFalse(printed.matches("(?s).*(lost|dropped|refused \\d).*"), printed);
        } else {
          assertEquals(output, printed);
        }
        assertEquals(withoutTimes(entries(alone, "full.log")), withoutTimes(entries(dir, "full.log")));
        assertEquals(entries(alone, "masked.log"), entries(dir, "masked.log"));
        assertDelivered(receiver);
      }
    }
  }

  private static void assertDelivered(Receiver receiver) throws IOException {
    List<String> full = new ArrayList<>();
    List<String> masked = new ArrayList<>();
    ObjectMapper mapper = new ObjectMapper();
    for (String line : receiver.json()) {
      JsonNode record = mapper.readTree(line);
      if (record.path("topic").asText().equals("masked")) {
        // Of the MDC, only the trace ID is sent beside a formatter's text.
        assertEquals("{}", ((ObjectNode) record.path("attributes")).without("trace_id").toString());
        masked.add(record.path("value").asText().replace("<end>", ""));
      } else {
        full.add(columns(record));
      }
    }
    assertEquals(comparable(entries(receiver.dir(), "full.log")), comparable(full));
    assertEquals(comparable(entries(receiver.dir(), "masked.log")), comparable(masked));
    receiver.verified();
  }

  private static String columns(JsonNode record) {
    JsonNode attributes = record.path("attributes");
    List<String> columns = new ArrayList<>();
    columns.add(TIME.format(Instant.EPOCH.plusNanos(attributes.path("event.time_ns").asLong())));
    columns.add(record.path("severity").asText());
    for (String name : List.of("logger", "thread", "code.function.name", "code.file.path", "code.line.number", "trace_id")) {
      columns.add(attributes.path(name).asText());
    }
    columns.add(record.path("value").asText());
    columns.add(attributes.path("exception.stacktrace").asText());
    return String.join("|", columns);
  }

  /** Ignores the names of JUL's levels, and how layouts decorate a stack trace. */
  private static List<String> comparable(List<String> entries) {
    return entries.stream()
        .map(it -> it.replace("|WARNING|", "|WARN|").replace("|SEVERE|", "|ERROR|").replaceAll("\\|:? java", "|java").strip())
        .sorted()
        .toList();
  }

  private static List<String> withoutTimes(List<String> entries) {
    return entries.stream().map(it -> it.substring(it.indexOf('|'))).toList();
  }

  static List<String> entries(Path dir, String file) throws IOException {
    return Arrays.asList(Files.readString(dir.resolve(file)).split("<end>\n"));
  }

  /** Returns the application's output. A null receiver means without logdrive. */
  static String run(Framework framework, Path dir, Receiver receiver, boolean isTroubled) throws Exception {
    configure(framework, dir, receiver);
    List<String> flags = new ArrayList<>(framework.flags);
    flags.addAll(List.of("-Duser.timezone=UTC", "-Dfile.encoding=UTF-8", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
    Path output = dir.resolve("output");
    Process process =
        new ProcessBuilder(Program.java(framework.scenario, flags))
            .directory(dir.toFile()).redirectErrorStream(true).redirectOutput(output.toFile()).start();
    try {
      awaitLine(process, output, "before round 1");
      if (isTroubled) {
        receiver.awaitRecords(2);
        receiver.pause();
      }
      long start = System.nanoTime();
      proceed(process);
      awaitLine(process, output, "before round 2");
      if (isTroubled) {
        receiver.kill();
      }
      proceed(process);
      awaitLine(process, output, "stopped");
      Duration taken = Duration.ofNanos(System.nanoTime() - start);
      Timing.assertBelow(ROUNDS_MAX, taken, "both rounds");
      if (isTroubled) {
        receiver.restart();
      }
      proceed(process);
      assertTrue(process.waitFor(Program.PATIENCE_SECONDS, TimeUnit.SECONDS), "the application does not exit");
      assertEquals(0, process.exitValue(), read(output));
      return read(output);
    } finally {
      process.destroyForcibly();
    }
  }

  private static void configure(Framework framework, Path dir, Receiver receiver) throws IOException {
    String name = framework.configuration;
    try (InputStream template = FrameworkContractTest.class.getResourceAsStream("/frameworks/" + name)) {
      String url = receiver == null ? "" : receiver.url().replace("&", name.endsWith(".xml") ? "&amp;" : "&");
      String text =
          new String(template.readAllBytes(), StandardCharsets.UTF_8).lines()
              .filter(line -> receiver != null || !line.startsWith("+"))
              .map(line -> line.replaceFirst("^\\+", "").replace("@URL@", url))
              .collect(Collectors.joining("\n"));
      Files.writeString(dir.resolve(name), text);
    }
  }

  private static void awaitLine(Process process, Path output, String line) {
    Program.await(line, () -> !process.isAlive() || read(output).contains(line + "\n"));
    assertTrue(process.isAlive(), () -> read(output));
  }

  private static void proceed(Process process) throws IOException {
    process.getOutputStream().write('\n');
    process.getOutputStream().flush();
  }

  private static String read(Path file) {
    try {
      return Files.readString(file);
    } catch (IOException failed) {
      throw new UncheckedIOException(failed);
    }
  }
}
