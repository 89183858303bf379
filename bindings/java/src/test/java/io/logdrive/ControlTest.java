package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import io.logdrive.jul.LogdriveHandler;
import io.logdrive.logback.LogdriveAppender;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.logging.log4j.core.config.ConfigurationSource;
import org.apache.logging.log4j.core.config.xml.XmlConfiguration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Level directives, and {@code logdrive level} against each framework. */
class ControlTest {
  private Receiver receiver;

  @BeforeEach
  void open() throws IOException {
    receiver = new Receiver();
  }

  @AfterEach
  void close() throws Exception {
    receiver.close();
  }

  private String url() {
    return receiver.url() + "&name=shop&level=info";
  }

  private void level(String argument) throws IOException {
    String tool = System.getProperty("logdrive.binary");
    // Its exit code depends on whether a client that has not logged answers in time.
    Program.run(List.of(tool, "level", "shop", argument, "--dir", receiver.dir() + "/ring"));
  }

  private List<String> texts() throws IOException {
    Receiver.awaitClosers();
    return receiver.texts().stream().filter(text -> !text.startsWith("logdrive:")).collect(Collectors.toList());
  }

  @Test
  void logbackFollowsBeforeItsFirstRecordAndIsRestored() throws Exception {
    LoggerContext context = new LoggerContext();
    context.setMDCAdapter(new LogbackMDCAdapter());
    ch.qos.logback.classic.Logger root = context.getLogger("ROOT");
    ch.qos.logback.classic.Logger db = context.getLogger("shop.db");
    root.setLevel(Level.INFO);
    for (String stream : List.of("", "unattached")) {
      LogdriveAppender appender = new LogdriveAppender();
      appender.setContext(context);
      appender.setUrl(url());
      appender.setStream(stream);
      appender.start();
      (stream.isEmpty() ? root : context.getLogger("other")).addAppender(appender);
    }
    level("warn,shop.db=debug");
    Program.await("the levels are set", () -> db.getLevel() == Level.DEBUG && root.getLevel() == Level.WARN);
    db.debug("query");
    root.setLevel(Level.ERROR);
    Client client = ((LogdriveAppender) root.iteratorForAppenders().next()).client();
    Program.await("the application's change is reported", () -> String.valueOf(client.obstacle).contains("set the level of root"));
    assertEquals(Level.ERROR, root.getLevel());
    level("shop.db=trace");
    Program.await("root is restored", () -> db.getLevel() == Level.TRACE && root.getLevel() == Level.ERROR);
    level("--reset");
    Program.await("the logger inherits again", () -> db.getLevel() == null);
    context.stop();
    assertEquals(List.of("query"), texts());
  }

  @Test
  void log4jFollowsWithALayoutAndIsRestored() throws Exception {
    String file =
        "<Configuration status='OFF'><Appenders><Logdrive name='drive' url='" + url().replace("&", "&amp;")
            + "'><PatternLayout pattern='%m'/></Logdrive></Appenders><Loggers><Logger name='shop.web' level='ERROR'/>"
            + "<Root level='INFO'><AppenderRef ref='drive'/></Root></Loggers></Configuration>";
    try (org.apache.logging.log4j.core.LoggerContext context = new org.apache.logging.log4j.core.LoggerContext("control")) {
      context.start(new XmlConfiguration(context, new ConfigurationSource(new ByteArrayInputStream(file.getBytes()))));
      org.apache.logging.log4j.Logger db = context.getLogger("shop.db.Pool");
      org.apache.logging.log4j.Logger web = context.getLogger("shop.web");
      level("shop.db=debug,shop.web=info");
      Program.await("the levels are set", () -> db.isDebugEnabled() && web.isInfoEnabled());
      db.debug("query {}", 1);
      level("--reset");
      Program.await("they are restored", () -> !db.isDebugEnabled() && !web.isWarnEnabled());
      assertTrue(db.isInfoEnabled() && web.isErrorEnabled());
      assertFalse(context.getConfiguration().getLoggers().containsKey("shop.db"));
    }
    assertEquals(List.of("query 1"), texts());
  }

  @Test
  void logbackRestoresARootThatHasTwoRules() throws Exception {
    LoggerContext context = new LoggerContext();
    ch.qos.logback.classic.Logger root = context.getLogger("ROOT");
    ch.qos.logback.classic.Logger db = context.getLogger("db");
    root.setLevel(Level.INFO);
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url());
    appender.start();
    level("error,ROOT=debug,root=warn,db=trace");
    Program.await("the levels are set", () -> db.getLevel() == Level.TRACE && root.getLevel() != Level.INFO);
    Level during = root.getLevel();
    appender.stop();
    Receiver.awaitClosers();
    assertEquals(List.of(Level.DEBUG, Level.INFO), List.of(during, root.getLevel()));
  }

  @Test
  void log4jChangesNothingButTheLevels() throws Exception {
    String file =
        "<Configuration status='OFF'><MarkerFilter marker='SECRET' onMatch='DENY' onMismatch='NEUTRAL'/><Appenders>"
            + "<Logdrive name='drive' url='" + url().replace("&", "&amp;")
            + "'><PatternLayout pattern='%m %X{tenant} [%M]'/></Logdrive></Appenders><Loggers>"
            + "<Root level='INFO' includeLocation='false'><Property name='tenant'>acme</Property>"
            + "<AppenderRef ref='drive'/></Root></Loggers></Configuration>";
    try (org.apache.logging.log4j.core.LoggerContext context = new org.apache.logging.log4j.core.LoggerContext("control")) {
      context.start(new XmlConfiguration(context, new ConfigurationSource(new ByteArrayInputStream(file.getBytes()))));
      Object filter = context.getConfiguration().getFilter();
      org.apache.logging.log4j.Logger db = context.getLogger("db");
      org.apache.logging.log4j.core.Logger other = context.getLogger("other");
      other.setLevel(org.apache.logging.log4j.Level.DEBUG);
      level("warn,db=debug");
      Program.await("the levels are set", () -> db.isDebugEnabled() && !context.getLogger("web").isInfoEnabled() && other.isDebugEnabled());
      context.getLogger("db.Later").debug("query {}", 1);
      db.atDebug().log("built");
      db.debug(org.apache.logging.log4j.MarkerManager.getMarker("SECRET"), "hidden");
      boolean isKept = other.isDebugEnabled() && context.getConfiguration().getFilter() == filter;
      level("--reset");
      Program.await("they are restored", () -> !db.isDebugEnabled() && other.isDebugEnabled());
      assertEquals(List.of(true, true), List.of(isKept, other.isDebugEnabled()), "the level that was set in code");
    }
    assertEquals(List.of("query 1 acme []", "built acme []"), texts());
  }

  private XmlConfiguration log4jFile(org.apache.logging.log4j.core.LoggerContext context) throws IOException {
    String file =
        "<Configuration status='OFF'><Appenders><Logdrive name='drive' url='" + url().replace("&", "&amp;") + "'/></Appenders>"
            + "<Loggers><Logger name='db.pool' level='WARN'/><Root level='INFO'><AppenderRef ref='drive'/></Root></Loggers></Configuration>";
    return new XmlConfiguration(context, new ConfigurationSource(new ByteArrayInputStream(file.getBytes())));
  }

  private static void awaitObstacle(org.apache.logging.log4j.core.LoggerContext context, String part) {
    Client client = context.getConfiguration().<io.logdrive.log4j2.LogdriveAppender>getAppender("drive").client();
    Program.await(part, () -> String.valueOf(client.obstacle).contains(part));
  }

  @Test
  void log4jKeepsTheApplicationsLaterLevelsAndNothingElse() throws Exception {
    try (org.apache.logging.log4j.core.LoggerContext context = new org.apache.logging.log4j.core.LoggerContext("later")) {
      context.start(log4jFile(context));
      level("db=debug,web=debug,jobs=debug");
      Program.await("the levels are set", () -> context.getLogger("db.pool").isDebugEnabled());
      context.getLogger("other").atTrace().log("{}", () -> Integer.parseInt("a disabled supplier"));
      context.getConfiguration().getLoggerConfig("web").setLevel(org.apache.logging.log4j.Level.ERROR);
      context.updateLoggers();
      context.getLogger("jobs").setLevel(org.apache.logging.log4j.Level.FATAL);
      awaitObstacle(context, "set the level of web");
      assertFalse(context.getLogger("web").isWarnEnabled());
      level("--reset");
      Program.await("they are restored", () -> !context.getLogger("db.pool").isInfoEnabled() && !context.getLogger("jobs").isErrorEnabled());
      assertFalse(context.getLogger("web").isWarnEnabled());
      assertEquals(java.util.Set.of("", "db.pool", "web"), context.getConfiguration().getLoggers().keySet());
    }
    Receiver.awaitClosers();
  }

  @Test
  void aReloadEndsTheChangeButAStartDoesNot() throws Exception {
    try (org.apache.logging.log4j.core.LoggerContext running = new org.apache.logging.log4j.core.LoggerContext("running");
        org.apache.logging.log4j.core.LoggerContext starting = new org.apache.logging.log4j.core.LoggerContext("starting")) {
      running.start(log4jFile(running));
      level("db=debug");
      Program.await("the level is set", () -> running.getLogger("db").isDebugEnabled());
      running.setConfiguration(log4jFile(running));
      awaitObstacle(running, "reloaded");
      assertFalse(running.getLogger("db").isDebugEnabled());
      starting.start(log4jFile(starting));
      assertTrue(starting.getLogger("db").isDebugEnabled());
    }
    Receiver.awaitClosers();
  }

  @Test
  void logbackStartsUnderAChange() throws Exception {
    LogdriveHandler earlier = new LogdriveHandler(url(), Map.of(), null);
    level("started.db=debug");
    LoggerContext context = new LoggerContext();
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url() + "&linger=5ms");
    appender.start();
    context.getLogger("ROOT").setLevel(Level.INFO);
    assertTrue(context.getLogger("started.db").isDebugEnabled());
    assertEquals(List.of(), context.getTurboFilterList());
    appender.stop();
    earlier.close();
    Receiver.awaitClosers();
  }

  @Test
  void julCanDropALoggerThatHasATemporaryLevel() throws Exception {
    java.util.logging.Logger[] held = {java.util.logging.Logger.getLogger("dropped.db")};
    LogdriveHandler handler = new LogdriveHandler(url(), Map.of(), null);
    level("dropped.db=debug");
    Program.await("the level is set", () -> held[0].getLevel() != null);
    java.lang.ref.WeakReference<Object> reference = new java.lang.ref.WeakReference<>(held[0]);
    held[0] = null;
    Program.await(
        "the logger is collected",
        () -> {
          System.gc();
          return reference.get() == null;
        });
    handler.close();
    Receiver.awaitClosers();
  }

  @Test
  void julCreatesNoLoggerAndLaterOnesFollow() throws Exception {
    java.util.logging.Level fine = java.util.logging.Level.FINE;
    java.util.logging.Logger pool = java.util.logging.Logger.getLogger("later.db.Pool");
    java.util.logging.Logger quiet = java.util.logging.Logger.getLogger("later.db.Quiet");
    quiet.setLevel(java.util.logging.Level.OFF);
    java.util.logging.Logger custom = new java.util.logging.Logger("later.db", null) {};
    LogdriveHandler handler = new LogdriveHandler(url(), Map.of(), null);
    try {
      level("later.db=debug");
      Program.await("the descendant follows", () -> pool.isLoggable(fine));
      assertTrue(java.util.logging.LogManager.getLogManager().addLogger(custom));
      Program.await("the new logger follows", () -> custom.isLoggable(fine) && pool.getLevel() == null);
      assertFalse(quiet.isLoggable(fine));
    } finally {
      handler.close();
    }
    assertFalse(custom.isLoggable(fine) || pool.isLoggable(fine));
    Receiver.awaitClosers();
  }

  /** The text and the trigger of each record. */
  private static List<String> recorded(Client client) {
    return client.takeRecords().stream().map(it -> it.text() + " " + it.attributes().get("flight_recorder")).sorted().collect(Collectors.toList());
  }

  @Test
  void logbackFeedsTheRecorderWithoutAChangeOfLevels() {
    LoggerContext context = new LoggerContext();
    context.setMDCAdapter(new LogbackMDCAdapter());
    ch.qos.logback.core.read.ListAppender<ch.qos.logback.classic.spi.ILoggingEvent> other = new ch.qos.logback.core.read.ListAppender<>();
    other.start();
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl("memory://?recorder=debug");
    appender.start();
    context.getLogger("ROOT").setLevel(Level.INFO);
    context.getLogger("ROOT").addAppender(appender);
    context.getLogger("ROOT").addAppender(other);
    context.getLogger("noisy").setLevel(Level.WARN);
    ch.qos.logback.classic.Logger db = context.getLogger("shop.db");
    for (String request : List.of("a", "b")) {
      context.getMDCAdapter().put("request_id", request);
      db.debug("query {}", request);
      context.getLogger("noisy").debug("hidden");
    }
    db.error("failed");
    assertEquals(List.of("failed null", "query b error"), recorded(appender.client()));
    assertTrue(other.list.size() == 1 && !db.isDebugEnabled());
    appender.client().dump();
    assertEquals(List.of("query a dump"), recorded(appender.client()));
    appender.stop();
    assertTrue(context.getTurboFilterList().isEmpty());
  }

  @Test
  void anErrorShipsOnlyItsRequestThroughAnEncoderAndAnAsyncAppender() {
    LoggerContext context = new LoggerContext();
    context.setMDCAdapter(new LogbackMDCAdapter());
    ch.qos.logback.classic.encoder.PatternLayoutEncoder encoder = new ch.qos.logback.classic.encoder.PatternLayoutEncoder();
    encoder.setContext(context);
    encoder.setPattern("%msg");
    encoder.start();
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl("memory://?level=info&recorder=debug");
    appender.setEncoder(encoder);
    appender.start();
    ch.qos.logback.classic.AsyncAppender queue = new ch.qos.logback.classic.AsyncAppender();
    queue.setContext(context);
    queue.addAppender(appender);
    queue.start();
    context.getLogger("ROOT").setLevel(Level.DEBUG);
    context.getLogger("ROOT").addAppender(queue);
    for (String request : List.of("a", "b")) {
      context.getMDCAdapter().put("traceId", request);
      context.getLogger("db").debug("query {}", request);
    }
    context.getLogger("db").error("failed");
    List<LoggedRecord> records = new java.util.ArrayList<>();
    Program.await("the error and its trail arrive", () -> records.addAll(appender.client().takeRecords()) && records.size() >= 2);
    List<String> found = records.stream().map(it -> it.text() + " " + it.attributes()).sorted().collect(Collectors.toList());
    assertEquals(List.of("failed {}", "query b {flight_recorder=error}"), found);
    queue.stop();
  }

  @Test
  void theCommandReportsALoggerThatWritesElsewhere() throws Exception {
    LoggerContext context = new LoggerContext();
    context.getLogger("apart").setAdditive(false);
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url());
    appender.start();
    context.getLogger("ROOT").addAppender(appender);
    String tool = System.getProperty("logdrive.binary");
    Process command = new ProcessBuilder(tool, "level", "shop", "apart=debug", "--dir", receiver.dir() + "/ring").start();
    String output = new String(command.getInputStream().readAllBytes());
    assertTrue(output.contains("no appender of logdrive gets the events of apart"), output);
    appender.stop();
    Receiver.awaitClosers();
  }

  @Test
  void dumpReportsAnAppenderThatTheRecordedCallsMiss() throws Exception {
    String file =
        "<Configuration status='OFF'><Appenders><Logdrive name='drive' url='" + url().replace("&", "&amp;") + "&amp;recorder=debug'/>"
            + "<Rewrite name='outer'><AppenderRef ref='drive'/></Rewrite></Appenders>"
            + "<Loggers><Root level='INFO'><AppenderRef ref='outer'/></Root></Loggers></Configuration>";
    try (org.apache.logging.log4j.core.LoggerContext context = new org.apache.logging.log4j.core.LoggerContext("behind")) {
      context.start(new XmlConfiguration(context, new ConfigurationSource(new ByteArrayInputStream(file.getBytes()))));
      context.getLogger("db").info("started");
      ProcessBuilder dump = new ProcessBuilder(System.getProperty("logdrive.binary"), "dump", "shop", "--dir", receiver.dir() + "/ring");
      String output = "";
      for (int round = 0; round < 10 && !output.contains(" but "); round++) {
        output = new String(dump.start().getInputStream().readAllBytes());
      }
      assertTrue(output.contains("which is behind another"), output);
    }
    Receiver.awaitClosers();
  }

  @Test
  void log4jFeedsTheRecorderAndAnUncaughtExceptionShipsIt() throws Exception {
    String file =
        "<Configuration status='OFF'><Appenders><Logdrive name='drive' url='" + url().replace("&", "&amp;") + "&amp;recorder=debug'/></Appenders>"
            + "<Loggers><Root level='INFO'><AppenderRef ref='drive'/></Root></Loggers></Configuration>";
    try (org.apache.logging.log4j.core.LoggerContext context = new org.apache.logging.log4j.core.LoggerContext("recorder")) {
      context.start(new XmlConfiguration(context, new ConfigurationSource(new ByteArrayInputStream(file.getBytes()))));
      context.getLogger("db").debug("query {}", 1);
      context.getLogger("db").debug("plain");
      Thread failing = new Thread(() -> Integer.parseInt("an expected failure"));
      failing.start();
      failing.join();
    }
    assertEquals(List.of("query 1", "plain"), texts());
  }

  @Test
  void theCommandReportsAFilterAndAnUnknownLoggerAndLowersOwnLevels() throws Exception {
    LoggerContext context = new LoggerContext();
    context.getLogger("shop.db").setLevel(Level.INFO);
    ch.qos.logback.classic.filter.ThresholdFilter filter = new ch.qos.logback.classic.filter.ThresholdFilter();
    filter.setLevel("INFO");
    filter.start();
    context.getLogger("ROOT").setLevel(Level.INFO);
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url());
    appender.addFilter(filter);
    appender.start();
    String tool = System.getProperty("logdrive.binary");
    Process command = new ProcessBuilder(tool, "level", "shop", "shop=debug,nobody=debug", "--dir", receiver.dir() + "/ring").start();
    String output = new String(command.getInputStream().readAllBytes());
    assertTrue(output.contains("the ThresholdFilter") && output.contains("matches nobody;"), output);
    assertEquals(Level.DEBUG, context.getLogger("shop.db").getLevel());
    appender.stop();
    assertEquals(Level.INFO, context.getLogger("shop.db").getLevel());
    Receiver.awaitClosers();
  }

  @Test
  void closingAHandlerRestoresTheLevels() throws Exception {
    java.util.logging.Logger db = java.util.logging.Logger.getLogger("control.db");
    LogdriveHandler handler = new LogdriveHandler(url(), Map.of(), null);
    level("control.db=debug");
    Program.await("the level is set", () -> db.getLevel() == java.util.logging.Level.FINE);
    handler.close();
    assertNull(db.getLevel());
    Receiver.awaitClosers();
  }

  @Test
  void directivesApplyByLoggerAndTheRateLimitByTemplate() {
    LogdriveHandler handler = new LogdriveHandler("memory://?level=error,db=info&site.rate_max=2/s", Map.of(), null);
    for (String call : List.of("db.Pool a{0}", "dbus a{0}", "db.Pool a{0}", "db.Pool a{0}", "db.Pool b", "db.Pool c", "db.Pool d")) {
      // No text is a literal, so those without a placeholder share one limit.
      java.util.logging.LogRecord record = new java.util.logging.LogRecord(java.util.logging.Level.INFO, call.split(" ")[1]);
      record.setLoggerName(call.split(" ")[0]);
      handler.publish(record);
    }
    handler.client().logger().with("logger", "db").info("bound");
    handler.client().logger().info("hidden");
    List<String> texts = handler.client().takeRecords().stream().map(LoggedRecord::text).collect(Collectors.toList());
    // A summary follows if a second has passed.
    texts.removeIf(text -> text.startsWith("logdrive: site.rate_max suppressed"));
    assertEquals(List.of("a{0}", "a{0}", "b", "c", "bound"), texts);
    handler.close();
  }
}
