package io.logdrive.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Runs the executable jar of src/test/spring/service against a receiver. .ci/java builds it and selects this class. */
class SpringBootIT {
  private static final String JAR = System.getProperty("service.jar");
  /** "logback" or "log4j2". */
  private static final String FRAMEWORK = System.getProperty("service.framework");

  private static final long PATIENCE_SECONDS = 5 * Program.PATIENCE_SECONDS;
  private static final Pattern ADDRESS = Pattern.compile("listening on ([\\d.:]+)\"");
  private static final String GAP_WARNING = "may be missing";
  private static final String HIERARCHY_WARNING = "because its parent or a sibling delivers";
  private static final String RESUMED_WARNING = "delivery has resumed after the application changed its appenders";
  private static final String FOLLOW_CONSOLE = "--logging.logdrive.follow=CONSOLE";
  private static final String ROUTES = "--logging.config=classpath:routes-" + FRAMEWORK + ".xml";
  private static final ObjectMapper JSON = new ObjectMapper();

  private final Map<String, String> variables = new HashMap<>();
  private Receiver receiver;
  private Process process;
  private String address;

  @BeforeEach
  void open() throws IOException {
    receiver = new Receiver();
  }

  @AfterEach
  void close() throws Exception {
    process.destroyForcibly().waitFor();
    receiver.close();
  }

  /** Arguments that start with -D go to the JVM. */
  private void start(String main, String... arguments) throws IOException {
    List<String> command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString()));
    command.add("--enable-native-access=ALL-UNNAMED");
    command.addAll(List.of("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dloader.main=" + main));
    command.addAll(Stream.of(arguments).filter(it -> it.startsWith("-D")).toList());
    command.addAll(List.of("-jar", JAR));
    command.addAll(Stream.of(arguments).filter(it -> !it.startsWith("-D")).toList());

    ProcessBuilder builder = new ProcessBuilder(command).directory(receiver.dir().toFile());
    builder.redirectOutput(receiver.dir().resolve("stdout").toFile()).redirectError(receiver.dir().resolve("stderr").toFile());
    builder.environment().putAll(variables);
    process = builder.start();
  }

  private void awaitExit(int status) throws InterruptedException {
    assertTrue(process.waitFor(PATIENCE_SECONDS, TimeUnit.SECONDS), this::output);
    assertEquals(status, process.exitValue(), this::output);
  }

  /** Runs the job to its end, with the receiver's URL as a property. */
  private void runJob(int status, String... arguments) throws IOException, InterruptedException {
    start("job.Job", Stream.concat(Stream.of(arguments), Stream.of("--logdrive.url=" + receiver.url())).toArray(String[]::new));
    awaitExit(status);
  }

  /** Like {@link #runJob}, for another main class and one of its scenarios. */
  private void runScenario(String main, String scenario, String... arguments) throws IOException, InterruptedException {
    Stream<String> common = Stream.of("-Dscenario=" + scenario, "--logdrive.url=" + receiver.url());
    start(main, Stream.concat(common, Stream.of(arguments)).toArray(String[]::new));
    awaitExit(0);
  }

  private long warnings(String part) {
    return read("stderr").lines().filter(line -> line.startsWith("logdrive: ") && line.contains(part)).count();
  }

  private void awaitAddress() throws InterruptedException {
    long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_SECONDS);
    Matcher found = ADDRESS.matcher("");
    while (!found.reset(read("stdout")).find()) {
      assertFalse(process.waitFor(100, TimeUnit.MILLISECONDS) || System.nanoTime() > end, this::output);
    }
    address = found.group(1);
  }

  private String read(String file) {
    try {
      return Files.readString(receiver.dir().resolve(file));
    } catch (IOException failed) {
      throw new UncheckedIOException(failed);
    }
  }

  private String output() {
    return read("stdout") + read("stderr");
  }

  /** The messages on the console, which must still be in ECS. Log4j's status messages are there too. */
  private List<String> console() throws IOException {
    List<String> messages = new ArrayList<>();
    for (String line : read("stdout").lines().filter(it -> it.startsWith("{")).toList()) {
      messages.add(JSON.readTree(line).path("message").asText());
    }
    return messages;
  }

  private String request(String method, String path) throws IOException, InterruptedException {
    HttpRequest request =
        HttpRequest.newBuilder(URI.create("http://" + address + path))
            .header("Content-Type", "application/json")
            .method(method, HttpRequest.BodyPublishers.noBody())
            .build();
    HttpClient client = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();
    HttpResponse<String> response = client.send(request, HttpResponse.BodyHandlers.ofString());
    assertEquals(200, response.statusCode(), () -> response.body() + output());
    return response.body();
  }

  private long meter(String name) throws IOException, InterruptedException {
    return JSON.readTree(request("GET", "/actuator/metrics/logdrive." + name)).at("/measurements/0/value").asLong();
  }

  /** A meter counts a record only once the batcher has polled its ring. */
  private void awaitConsoleIn(String counter) throws IOException, InterruptedException {
    long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_SECONDS);
    while (meter(counter) < console().size()) {
      assertFalse(process.waitFor(100, TimeUnit.MILLISECONDS) || System.nanoTime() > end, this::output);
    }
  }

  private void assertReceiverHasTheConsole() throws IOException {
    assertEquals(console().stream().sorted().toList(), receiver.texts().stream().sorted().toList());
    receiver.verified();
  }

  private void assertNothingWasSent() throws IOException {
    assertTrue(receiver.texts().get(0).startsWith("logdrive: no receiver data"), this::output);
  }

  private List<String> steps() throws IOException {
    return receiver.texts().stream().filter(text -> text.startsWith("step: ")).sorted().toList();
  }

  @Test
  void aServiceDeliversWhatItsConsoleShowsThroughAnOutage() throws Exception {
    start("shop.Shop", "--spring.profiles.active=production", "--log.server=" + receiver.url());
    awaitAddress();
    request("GET", "/order/1");
    awaitConsoleIn("records.accepted");
    assertEquals(console().size(), meter("records.accepted"));
    assertEquals(1, meter("crash.safe"));
    try (Stream<Path> spool = Files.walk(receiver.dir().resolve("spool"))) {
      assertTrue(spool.anyMatch(path -> path.getFileName().toString().startsWith("shop")), "the name is the application's");
    }

    receiver.kill();
    request("GET", "/order/2");
    Program.await("a warning of the outage", () -> output().contains("cannot deliver"));
    assertTrue(request("GET", "/actuator/health").contains("\"status\":\"UP\""));
    receiver.restart();
    awaitConsoleIn("records.delivered");
    Program.await("the line that ends the outage", () -> output().contains(" s, with no loss"));

    process.destroy();
    awaitExit(143);

    assertReceiverHasTheConsole();
    assertTrue(receiver.texts().containsAll(List.of("order 1", "order 2", "closing the till", "shutdown handler")));
    assertTrue(read("boot.log").contains(": order 2"));
    assertFalse(output().contains("details of"));
    String order = receiver.record("order 1");
    assertTrue(order.contains("\"stage\":\"production\"") && order.contains("\"password\":\"[REDACTED]\""), order);
  }

  @Test
  void variablesAreEnoughAndSpringCloudsResetsLoseNothing() throws Exception {
    variables.put("LOGDRIVE_URL", receiver.url());
    variables.put("LOGDRIVE_ATTRIBUTES", "stage:variable");
    start("shop.Shop", "-Dspring.cloud.bootstrap.enabled=true");
    awaitAddress();

    request("POST", "/actuator/refresh");
    request("GET", "/order/1");
    process.destroy();
    awaitExit(143);

    assertReceiverHasTheConsole();
    assertTrue(receiver.record("order 1").contains("\"stage\":\"variable\""));
  }

  @Test
  void theAppenderStaysWhileAContextWantsIt() throws Exception {
    start("job.Job", "-Dscenario=contexts", "--logdrive.url=" + receiver.url());
    awaitExit(0);

    assertEquals(List.of("step: after two other contexts", "step: first", "step: reloaded", "step: restarted"), steps());
    assertTrue(read("stderr").contains(GAP_WARNING), this::output);
    receiver.verified();
  }

  @ParameterizedTest
  @ValueSource(strings = {"", "console"})
  void anEditedFileLosesNothingInLog4jAndCausesAWarningInLogback(String followed) throws Exception {
    String log4j =
        """
        <Configuration monitorInterval="1">
          <Appenders><Console name="console"><PatternLayout pattern="%m%n"/></Console></Appenders>
          <Loggers>
            <Root level="INFO"><AppenderRef ref="console"/></Root>
            <Logger name="probe" level="OFF"/>
          </Loggers>
        </Configuration>
        """;
    String logback =
        """
        <configuration scan="true" scanPeriod="1 second">
          <appender name="console" class="ch.qos.logback.core.FileAppender">
            <file>console.log</file>
            <encoder><pattern>%m%n</pattern></encoder>
          </appender>
          <root level="INFO"><appender-ref ref="console"/></root>
          <logger name="probe" level="OFF"/>
        </configuration>
        """;
    boolean isLog4j = FRAMEWORK.equals("log4j2");
    Path file = Files.writeString(receiver.dir().resolve("watched.xml"), isLog4j ? log4j : logback);

    runJob(0, "-Dscenario=edit", "--logging.config=" + file, "--logging.logdrive.follow=" + followed);

    List<String> missing = new ArrayList<>(read("stdout").lines().filter(it -> it.startsWith("step: ")).toList());
    List<String> steps = steps();
    missing.removeAll(new HashSet<>(steps));
    assertEquals(List.of(), missing);
    assertEquals(steps.stream().distinct().count(), steps.size());
    assertTrue(steps.contains("step: edited"));
    assertEquals(!isLog4j, read("stderr").contains(GAP_WARNING), read("stderr"));
    receiver.verified();
  }

  @ParameterizedTest
  @ValueSource(strings = {"masked", "queue"})
  void aFollowedAppenderDecidesTheLoggersTheThresholdAndTheMasking(String name) throws Exception {
    runJob(0, "-Dscenario=routes", ROUTES, "--logging.logdrive.follow=" + name);

    assertEquals(List.of("step: apart", "step: card ****", "step: first"), steps());
    assertFalse(receiver.json().toString().matches(".*(4111111111111111|5500000000000004).*"));
    assertEquals("", read("stderr"));
    receiver.verified();
  }

  @ParameterizedTest
  @ValueSource(strings = {"CONSOLE", "FILE"})
  void bootsOwnAppendersCanBeFollowed(String name) throws Exception {
    variables.put("LOGGING_LOGDRIVE_FOLLOW", name);
    runJob(0, "-Dscenario=routes", "--logging.structured.json.exclude=card", "--logging.level.twice=debug", "--logging.threshold.console=info");

    List<String> lines = read(name.equals("FILE") ? "boot.log" : "stdout").lines().toList();
    assertEquals(lines.stream().sorted().toList(), receiver.texts().stream().sorted().toList());
    assertEquals(name.equals("FILE"), lines.toString().contains("step: debug"));
    assertFalse(receiver.json().toString().contains("4111111111111111"));
  }

  @Test
  void aChangeOfTheFollowedAppenderIsReportedAndSendsNothingUnmasked() throws Exception {
    runScenario("job.Changes", "followed", FOLLOW_CONSOLE);

    List<String> written = read("stdout").lines().filter(it -> it.startsWith("step: ")).sorted().toList();
    assertEquals(written, steps(), this::output);
    assertTrue(written.size() >= 5 && written.stream().allMatch(it -> it.endsWith(" ****")), this::output);
    assertEquals(4, warnings(RESUMED_WARNING), this::output);
    assertEquals(FRAMEWORK.equals("log4j2") ? 0 : 1, warnings("`CONSOLE` has stopped"), this::output);
    assertEquals(1, warnings("`CONSOLE` is not an appender in use"), this::output);
    assertEquals(1, warnings("unless another appender passes events to it"), this::output);
    receiver.verified();
  }

  @ParameterizedTest
  @ValueSource(strings = {"stopped", "detached"})
  void ourAppenderStaysOffWithAWarning(String change) throws Exception {
    runScenario("job.Changes", change);

    assertEquals(1, warnings("has detached or stopped logdrive's appender"), this::output);
    assertEquals(0, warnings(RESUMED_WARNING), this::output);
    assertEquals(List.of(), steps(), this::output);
  }

  @Test
  void aWrapperMayPassEventsToOurAppender() throws Exception {
    runScenario("job.Changes", "hidden");

    assertEquals(List.of("step: hidden 5500000000000004"), steps(), this::output);
    assertEquals(1, warnings("unless another appender passes events to it"), this::output);
  }

  @Test
  void theStartAndTheCloseDoNotWaitForAPoll() throws Exception {
    runScenario("job.Changes", "bean", FOLLOW_CONSOLE);

    assertEquals(List.of("step: started"), steps(), this::output);
    assertEquals(1, warnings(RESUMED_WARNING), this::output);
    assertEquals(1, warnings("nothing is delivered"), this::output);
  }

  @Test
  void aSlowReloadOrShutdownIsNotTakenForAChange() throws Exception {
    runScenario("job.Changes", "slow");

    assertEquals(List.of("step: reloaded"), steps(), this::output);
    assertEquals(1, warnings("logging was reconfigured, and records"), this::output);
    assertEquals(1, warnings(""), this::output);
  }

  @Test
  void aFollowedFileThatAReloadCannotOpenIsReported() throws Exception {
    String log4j =
        """
        <Configuration monitorInterval="1">
          <Appenders><File name="file" fileName="OFF/app.log"><PatternLayout pattern="%m%n"/></File></Appenders>
          <Loggers><Root level="INFO"><AppenderRef ref="file"/></Root><Logger name="probe" level="OFF"/></Loggers>
        </Configuration>
        """;
    String logback =
        """
        <configuration scan="true" scanPeriod="1 second">
          <appender name="file" class="ch.qos.logback.core.FileAppender">
            <file>OFF/app.log</file>
            <encoder><pattern>%m%n</pattern></encoder>
          </appender>
          <root level="INFO"><appender-ref ref="file"/></root>
          <logger name="probe" level="OFF"/>
        </configuration>
        """;
    Path file = Files.writeString(receiver.dir().resolve("watched.xml"), FRAMEWORK.equals("log4j2") ? log4j : logback);
    // The edit replaces OFF by TRACE, which then cannot become a directory.
    Files.createFile(receiver.dir().resolve("TRACE"));

    runJob(0, "-Dscenario=edit", "--logging.config=" + file, "--logging.logdrive.follow=file");

    List<String> warnings = read("stderr").lines().filter(it -> it.startsWith("logdrive: ")).toList();
    assertFalse(steps().contains("step: edited"));
    assertTrue(warnings.get(warnings.size() - 1).contains("nothing is delivered"), warnings::toString);
  }

  @Test
  void anUnknownAppenderStopsTheStart() throws Exception {
    runJob(1, ROUTES, "--logging.logdrive.follow=CONSOLE");

    assertTrue(output().contains("`CONSOLE` is not an appender") && output().contains("use audit or masked"), this::output);
    assertNothingWasSent();
  }

  @Test
  void everyLoggerIsSentAsTheApplicationMasksIt() throws Exception {
    runJob(0, "-Dscenario=routes", ROUTES);

    assertEquals(List.of("step: apart", "step: audit", "step: card ****", "step: debug", "step: first"), steps());
    assertFalse(receiver.json().toString().matches(".*(4111111111111111|5500000000000004).*"));
    assertEquals("", read("stderr"));
  }

  @Test
  void noneSendsTheRootLoggersRecordsAsTheyAre() throws Exception {
    runJob(0, "-Dscenario=routes", ROUTES, "--logging.logdrive.follow=none");

    assertEquals(List.of("step: card 5500000000000004", "step: debug", "step: first"), steps());
  }

  @ParameterizedTest
  @ValueSource(strings = {"exclude=card", "customizer=job.CardCustomizer", "context.include=false"})
  void whatBootsJsonHidesIsNotSent(String property) throws Exception {
    runJob(0, "-Dscenario=routes", "--logging.structured.json." + property);

    JsonNode record = JSON.readTree(receiver.record("step: card"));
    assertTrue(console().contains(record.get("value").asText()), record::toString);
    assertFalse(record.get("attributes").has("card"), record::toString);
    assertEquals(!property.startsWith("context"), record.get("attributes").has("user.name"), record::toString);
  }

  @Test
  void differentMasksStopTheStart() throws Exception {
    String pattern = FRAMEWORK.equals("log4j2") ? "%replace{%m}{DE[0-9]+}{*}%n" : "%replace(%m){'DE[0-9]+','*'}%n";
    runJob(1, "--logging.pattern.file=" + pattern, "--logging.structured.json.customizer=job.CardCustomizer");

    assertTrue(output().toLowerCase().contains("the appenders console and file mask differently"), this::output);
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "--logging.structured.format.console= --spring.output.ansi.enabled=always",
        "--logging.structured.format.file=logstash --logging.structured.json.add.team=till",
        "--logging.structured.format.console=gelf --logging.structured.json.stacktrace.root=first",
        "--logging.level.job=debug --logging.threshold.console=info --logging.threshold.file=info --logdrive.level=info",
        "--logging.structured.json.exclude=card --logging.logdrive.follow=none"
      })
  void recordsAreSentWholeUnlessAMaskIsFollowed(String arguments) throws Exception {
    runScenario("job.Job", "routes", arguments.split(" "));

    assertEquals("", read("stderr"));
    assertEquals(List.of("step: apart", "step: audit", "step: card 5500000000000004", "step: first"), steps());
    // Boot's patterns do not show it, so a record that followed one would lack it.
    assertTrue(receiver.record("step: card").contains("\"card\":\"4111111111111111\""));
  }

  @Test
  void anUnresolvedPlaceholderIsNamed() throws Exception {
    runJob(0, "--logdrive.attributes.stage=${STAGE}");

    assertTrue(read("stderr").contains("placeholder is used as plain text in logdrive.attributes;"), this::output);
  }

  @Test
  void anUnresolvedPlaceholderInRedactStopsTheStart() throws Exception {
    runJob(1, "--logdrive.redact=${SECRET_FIELDS}");

    assertTrue(output().contains("logdrive.redact cannot be used: a placeholder has no value"), this::output);
    assertNothingWasSent();
  }

  @Test
  void aLaterContextDecidesUntilItIsClosed() throws Exception {
    runJob(0, "-Dscenario=overruled");

    assertEquals(List.of("step: first", "step: resumed", "step: resumed"), steps());
    assertEquals(2, read("stderr").lines().filter(it -> it.contains("a process has one appender")).count(), this::output);
  }

  @Test
  void aChildDoesNotTurnOffItsParent() throws Exception {
    runScenario("job.Hierarchy", "children");

    List<String> steps = steps();
    for (String step : List.of("step: starting", "step: open", "step: closed")) {
      assertEquals(3, Collections.frequency(steps, step), step);
    }
    assertEquals(1, warnings(HIERARCHY_WARNING), this::output);
    assertEquals(0, warnings("a process has one appender"), this::output);
    receiver.verified();
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void aSiblingTurnsDeliveryOffOnlyAfterAnEarlierOneHasClosed(boolean hasBootstrapContext) throws Exception {
    runScenario("job.Hierarchy", "siblings", "-Dspring.cloud.bootstrap.enabled=" + hasBootstrapContext);

    assertEquals(List.of("step: open"), steps());
    assertEquals(1, warnings(HIERARCHY_WARNING), this::output);
  }

  @Test
  void aChildCanAddRedaction() throws Exception {
    runScenario("job.Hierarchy", "redacting");

    assertTrue(receiver.record("step: open").contains("\"card\":\"[REDACTED]\""));
  }

  @Test
  void theManagementContextAndANamedContextChangeNothing() throws Exception {
    start("shop.Shop", "--logdrive.url=" + receiver.url(), "--management.server.port=0", "--management.server.address=127.0.0.1");
    awaitAddress();

    request("GET", "/client");
    request("GET", "/order/1");
    process.destroy();
    awaitExit(143);

    assertReceiverHasTheConsole();
    assertEquals(2, console().stream().filter(it -> it.startsWith("Tomcat started on port")).count(), this::output);
    assertEquals(0, warnings(""), this::output);
  }

  @Test
  void aMisspeltPropertyStopsTheStart() throws Exception {
    runJob(1, "--logdrive.spool.byte-max=1GiB");

    assertTrue(output().contains("APPLICATION FAILED TO START") && output().contains("unknown option `spool.byte_max`"), this::output);
    assertNothingWasSent();
  }

  @Test
  void aMisspeltUrlStopsTheStart() throws Exception {
    start("job.Job", "--logdrive.uri=" + receiver.url());
    awaitExit(1);

    assertTrue(output().contains("logdrive.uri cannot be used"), this::output);
  }

  @Test
  void otherSpellingsAndTheVariablesOfAKubernetesServiceDoNotStopTheStart() throws Exception {
    variables.put("LOGDRIVE_SERVICE_HOST", "127.0.0.1");
    variables.put("LOGDRIVE_PORT", "tcp://127.0.0.1:9092");
    variables.put("LOGDRIVE_PORT_9092_TCP_PROTO", "tcp");
    variables.put("LOGDRIVE_UNRELATED", "1");

    runJob(0, "--logdrive.spool.bytesMax=32MiB", "--logdrive.record.bytes_max=64KiB");

    assertEquals(List.of("step: first"), steps());
  }

  @Test
  void aDeclaredAppenderThatNoLoggerUsesDoesNotCount() throws Exception {
    String name = FRAMEWORK + "-spring.xml";
    String xml = Files.readString(Path.of("src/test/spring/service/src/main/resources/own-" + FRAMEWORK + ".xml"));
    Path folder = Files.createDirectory(receiver.dir().resolve("classes"));
    Files.writeString(folder.resolve(name), xml.replaceAll("<\\S+ ref=\"queue\"/>", "<!-- $0 -->"));
    variables.put("LOGDRIVE_URL", receiver.url());

    start("job.Job", "-Dloader.path=" + folder);
    awaitExit(0);

    assertEquals(List.of(), console());
    assertEquals(List.of("step: first"), steps());
  }

  @Test
  void anAppenderThatIsCreatedAtItsFirstRecordCounts() throws Exception {
    String log4j =
        """
        <Configuration>
          <Appenders>
            <Routing name="tenants"><Routes pattern="one"><Route><Logdrive name="own"/></Route></Routes></Routing>
          </Appenders>
          <Loggers><Logger name="unused"><AppenderRef ref="tenants"/></Logger><Root level="INFO"/></Loggers>
        </Configuration>
        """;
    String logback =
        """
        <configuration>
          <appender name="tenants" class="ch.qos.logback.classic.sift.SiftingAppender">
            <discriminator><key>tenant</key><defaultValue>one</defaultValue></discriminator>
            <sift><appender name="own" class="io.logdrive.logback.LogdriveAppender"/></sift>
          </appender>
          <logger name="unused"><appender-ref ref="tenants"/></logger>
          <root level="INFO"/>
        </configuration>
        """;
    Path folder = Files.createDirectory(receiver.dir().resolve("classes"));
    Files.writeString(folder.resolve(FRAMEWORK + "-spring.xml"), FRAMEWORK.equals("log4j2") ? log4j : logback);
    variables.put("LOGDRIVE_URL", receiver.url());

    start("job.Job", "-Dloader.path=" + folder);
    awaitExit(0);

    assertNothingWasSent();
  }

  @Test
  void aTrainingRunSendsNothingAndLeavesNoBacklog() throws Exception {
    runJob(0, "-Dspring.context.exit=onRefresh");

    assertNothingWasSent();
    assertFalse(Files.exists(receiver.dir().resolve("ring")), this::output);
  }

  @Test
  void aDeclaredAppenderNeedsNoUrlInSpringCloudsBootstrapContext() throws Exception {
    boolean isLog4j = FRAMEWORK.equals("log4j2");
    String log4j =
        """
        <Configuration>
          <Appenders><Logdrive name="own" url="${spring:logdrive.url}"/></Appenders>
          <Loggers><Root level="INFO"><AppenderRef ref="own"/></Root></Loggers>
        </Configuration>
        """;
    String logback =
        """
        <configuration>
          <springProperty name="url" source="logdrive.url"/>
          <appender name="own" class="io.logdrive.logback.LogdriveAppender"><url>${url}</url></appender>
          <root level="INFO"><appender-ref ref="own"/></root>
        </configuration>
        """;
    Path file = Files.writeString(receiver.dir().resolve("own.xml"), isLog4j ? log4j : logback);
    Files.writeString(receiver.dir().resolve("application.properties"), "logdrive.url=" + receiver.url());

    start("job.Job", "-Dspring.cloud.bootstrap.enabled=true", "--logging.config=" + file);
    awaitExit(0);

    assertEquals(List.of("step: first"), steps());
  }

  @Test
  void theCauseOfAFailedStartArrives() throws Exception {
    start("job.Job", "--fail", "--logdrive.url=" + receiver.url());
    awaitExit(1);

    assertTrue(receiver.record("Application run failed").contains("no database"));
    receiver.verified();
  }

  @Test
  void aBadUrlStopsTheStartWithoutShowingItsPassword() throws Exception {
    start("job.Job", "--logdrive.url=" + receiver.url().replace("//", "//ada:hunter2@"));
    awaitExit(1);

    assertTrue(output().contains("APPLICATION FAILED TO START") && output().contains("logdrive.url or another"), this::output);
    assertFalse(output().contains("hunter2"), this::output);
  }

  @Test
  void withoutTheUrlNothingHappens() throws Exception {
    start("job.Job", "-Dlogdrive.library.path=/absent", "--logdrive.unknown=1");
    awaitExit(0);

    assertEquals("", read("stderr"));
    assertTrue(console().contains("step: first") && console().stream().noneMatch(it -> it.startsWith("logdrive")), this::output);
  }

  @Test
  void aMissingLibraryStopsTheStart() throws Exception {
    runJob(1, "-Dlogdrive.library.path=/absent");

    assertTrue(output().contains("APPLICATION FAILED TO START") && output().contains("cannot load the native library"), this::output);
  }

  @Test
  void aPlatformWithoutALibraryIsReportedOnceAndRepeatsNoLine() throws Exception {
    runJob(0, "-Dos.name=Mac OS X");

    assertEquals(1, console().stream().filter(it -> it.startsWith("logdrive delivers nothing: ")).count(), this::output);
    assertFalse(read("stderr").contains("step: first"), this::output);
  }

  @Test
  void aWrappedAppenderOfAnotherNameGetsNoSecondOne() throws Exception {
    variables.put("LOGDRIVE_URL", receiver.url());
    variables.put("LOGDRIVE_REDACT", "password");
    variables.put("LOGDRIVE_ATTRIBUTES", "stage:variable");
    start("job.Job", "--logging.config=classpath:own-" + FRAMEWORK + ".xml");
    awaitExit(0);

    assertEquals(List.of("step: first"), steps());
    assertTrue(receiver.texts().stream().noneMatch(text -> text.startsWith("logdrive")));
  }

  @Test
  void aDeclaredAppenderTakesRedactAndNamesThePropertiesThatItIgnores() throws Exception {
    String log4j =
        """
        <Configuration>
          <Appenders>
            <Logdrive name="own" url="${spring:log.server}"><Property name="linger">${spring:logdrive.linger}</Property></Logdrive>
          </Appenders>
          <Loggers><Root level="INFO"><AppenderRef ref="own"/></Root></Loggers>
        </Configuration>
        """;
    String logback =
        """
        <configuration>
          <springProperty name="server" source="log.server"/>
          <springProperty name="linger" source="logdrive.linger"/>
          <appender name="own" class="io.logdrive.logback.LogdriveAppender">
            <url>${server}</url>
            <option>linger=${linger}</option>
          </appender>
          <root level="INFO"><appender-ref ref="own"/></root>
        </configuration>
        """;
    Path file = Files.writeString(receiver.dir().resolve("own.xml"), FRAMEWORK.equals("log4j2") ? log4j : logback);
    variables.put("LOGDRIVE_ATTRIBUTES", "stage:variable");

    String server = "--log.server=" + receiver.url();
    start("job.Job", "-Dscenario=routes", "--logging.config=" + file, server, "--logdrive.linger=7ms", "--logdrive.codec=zstd", "--logdrive.redact=card");
    awaitExit(0);

    List<String> warnings = receiver.texts().stream().filter(text -> text.startsWith("logdrive")).toList();
    assertEquals(1, warnings.size(), warnings::toString);
    assertTrue(warnings.get(0).contains("ignores logdrive.codec. "), warnings::toString);
    assertTrue(receiver.record("step: card").contains("\"card\":\"[REDACTED]\""));
  }

  @Test
  void aDirectClientKeepsItsVariableToItself() throws Exception {
    variables.put("LOGDRIVE_URL", receiver.url());
    start("audit.Audit");
    awaitExit(0);

    assertEquals(List.of("audited"), receiver.texts());
    assertTrue(output().lines().anyMatch(it -> it.matches(".*WARN.*logdrive adds no appender, because Audit.class.*")), this::output);
  }

  @Test
  void aDirectClientKeepsThePropertyThatItReadsToItself() throws Exception {
    start("audit.Audit", "--logdrive.url=" + receiver.url(), "--logdrive.retention=7y");
    awaitExit(0);

    assertEquals(List.of("audited"), receiver.texts());
  }

  @Test
  void aDirectClientCanAskForTheAppenderToo() throws Exception {
    variables.put("LOGDRIVE_URL", receiver.url());
    variables.put("LOGGING_LOGDRIVE_ENABLED", "true");
    start("audit.Audit");
    awaitExit(0);

    assertTrue(receiver.texts().containsAll(List.of("audited", "ordinary")));
    assertEquals("", read("stderr"));
  }
}
