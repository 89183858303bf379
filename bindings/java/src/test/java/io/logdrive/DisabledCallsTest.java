package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.joran.JoranConfigurator;
import ch.qos.logback.classic.pattern.ClassicConverter;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import ch.qos.logback.core.filter.Filter;
import ch.qos.logback.core.spi.FilterReply;
import io.logdrive.logback.LogdriveAppender;
import io.logdrive.support.Program;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.logging.log4j.ThreadContext;
import org.apache.logging.log4j.core.config.ConfigurationSource;
import org.apache.logging.log4j.core.config.xml.XmlConfiguration;
import org.apache.logging.log4j.message.FormattedMessageFactory;
import org.apache.logging.log4j.message.ObjectMessage;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** With a flight recorder, a disabled call runs none of the application's code. */
@SuppressWarnings("serial")
public class DisabledCallsTest {
  private static final AtomicInteger CALLS = new AtomicInteger();
  private static final String AUTOMATIC = "memory://?recorder=debug";
  private static final String EXPLICIT = AUTOMATIC + "&amp;level=info";
  private static final String SELF = "io.logdrive.DisabledCallsTest";
  private static final String DRIVE = "<appender name='drive' class='io.logdrive.logback.LogdriveAppender'><url>";

  private final LoggerContext logback = new LoggerContext();
  private final org.apache.logging.log4j.core.LoggerContext log4j = new org.apache.logging.log4j.core.LoggerContext("disabled");

  private static final class Order {
    @Override
    public String toString() {
      return "order " + CALLS.incrementAndGet();
    }
  }

  private static final class Declined extends RuntimeException {
    @Override
    public String getMessage() {
      return "declined " + CALLS.incrementAndGet();
    }
  }

  /** Counts its calls. */
  public static class Counting extends Filter<ILoggingEvent> {
    @Override
    public FilterReply decide(ILoggingEvent event) {
      CALLS.incrementAndGet();
      return FilterReply.NEUTRAL;
    }
  }

  /** Counts its calls. */
  public static class Masking extends ClassicConverter {
    @Override
    public String convert(ILoggingEvent event) {
      return "masked " + CALLS.incrementAndGet();
    }
  }

  /** Could replace each event. */
  public static class Subclass extends LogdriveAppender {}

  @AfterEach
  void close() {
    logback.reset();
    log4j.close();
    ThreadContext.clearAll();
    assertEquals(0, CALLS.getAndSet(0), "calls of the application's code");
  }

  private Client logback(String elements) throws Exception {
    logback.setMDCAdapter(new LogbackMDCAdapter());
    JoranConfigurator configurator = new JoranConfigurator();
    configurator.setContext(logback);
    configurator.doConfigure(new ByteArrayInputStream(("<configuration>" + elements + "</configuration>").getBytes()));
    var first = logback.getLogger("ROOT").iteratorForAppenders().next();
    return ((LogdriveAppender) (first instanceof ch.qos.logback.classic.AsyncAppender queue ? queue.getAppender("drive") : first)).client();
  }

  private static String root(String appender) {
    return "<root level='INFO'><appender-ref ref='" + appender + "'/></root>";
  }

  private Client log4j(String url, String inAppender, String loggers) throws IOException {
    String file =
        "<Configuration status='OFF'><Appenders><Logdrive name='drive' url='" + url + "'>" + inAppender + "</Logdrive>"
            + "<Rewrite name='outer'><AppenderRef ref='drive'/></Rewrite></Appenders><Loggers>" + loggers + "</Loggers></Configuration>";
    log4j.start(new XmlConfiguration(log4j, new ConfigurationSource(new ByteArrayInputStream(file.getBytes()))));
    return log4j.getConfiguration().<io.logdrive.log4j2.LogdriveAppender>getAppender("drive").client();
  }

  private static List<String> dump(Client client) {
    client.dump();
    return client.takeRecords().stream().map(LoggedRecord::text).toList();
  }

  private static void awaitWarning(Client client, String part) {
    Program.await("the warning with " + part, () -> String.valueOf(client.obstacle).contains(part));
  }

  @Test
  void logbackRecordsObjectsByTheirType() throws Exception {
    Client client =
        logback(
            DRIVE + AUTOMATIC + "</url><filter class='ch.qos.logback.classic.filter.ThresholdFilter'><level>TRACE</level></filter>"
                + "<encoder><pattern>%replace(%m){'4111','****'} %ex{0}</pattern></encoder></appender>" + root("drive"));
    Logger logger = logback.getLogger("shop");
    logger.debug("{} {} {} {} {}", new Order(), List.of(new Order()), 4111, TimeUnit.DAYS, Duration.ZERO);
    logger.debug("plain", new IOException("full"));
    logger.debug("{}", 1, new IOException("full", new Declined()));
    logger.atDebug().addArgument(() -> CALLS.incrementAndGet()).log("{}");
    assertEquals(
        List.of(
            "<" + SELF + "$Order> <java.util.ImmutableCollections$List12> **** DAYS PT0S ",
            "plain java.io.IOException: full",
            "1 io.logdrive.internal.Scalars$Unread: java.io.IOException"),
        dump(client));
  }

  @ParameterizedTest
  @CsvSource({
    "io.logdrive.logback.LogdriveAppender, <filter class='" + SELF + "$Counting'/>, drive, the filter " + SELF,
    "io.logdrive.logback.LogdriveAppender, <encoder><pattern>%red(%m)</pattern></encoder>, drive, the converter " + SELF,
    "io.logdrive.logback.LogdriveAppender, <encoder class='net.logstash.logback.encoder.LogstashEncoder'/>, drive, the encoder net.",
    "io.logdrive.logback.LogdriveAppender, '', queue, behind another",
    SELF + "$Subclass, '', drive, whose class is " + SELF
  })
  void logbackSkipsWhatCouldMask(String type, String inAppender, String attached, String warning) throws Exception {
    Client client =
        logback(
            "<conversionRule conversionWord='m' converterClass='" + SELF + "$Masking'/>"
                + "<appender name='drive' class='" + type + "'><url>" + AUTOMATIC + "</url>" + inAppender + "</appender>"
                + "<appender name='queue' class='ch.qos.logback.classic.AsyncAppender'><appender-ref ref='drive'/></appender>"
                + root(attached));
    logback.getLogger("shop").debug("card {}", 4111);
    assertEquals(List.of(), dump(client));
    awaitWarning(client, warning);
  }

  @Test
  void aLaterLogbackFilterAppliesAtOnce() throws Exception {
    Client client = logback(DRIVE + AUTOMATIC + "</url></appender>" + root("drive"));
    logback.getLogger("shop").debug("before");
    logback.getLogger("ROOT").getAppender("drive").addFilter(new Counting());
    logback.getLogger("shop").debug("after");
    assertEquals(List.of("before"), dump(client));
  }

  @Test
  void theExplicitFormHooksNothingInLogback() throws Exception {
    Client client = logback(DRIVE + EXPLICIT + "</url></appender><logger name='shop' level='DEBUG'/>" + root("drive"));
    logback.getLogger("other").debug("disabled");
    logback.getLogger("shop").atDebug().addArgument(() -> List.of(1)).log("fluent {}");
    assertEquals(List.of(), logback.getTurboFilterList());
    assertEquals(List.of(), client.takeRecords());
    assertEquals(List.of("fluent [1]"), dump(client));
    assertEquals(Level.INFO, logback.getLogger("ROOT").getLevel());
  }

  @Test
  void theExplicitFormMayBeChosenLater() throws Exception {
    logback(DRIVE + EXPLICIT + "</url></appender>" + root("drive"));
    assertFalse(logback.getLogger("shop").isDebugEnabled() || logback.getTurboFilterList().isEmpty());
    logback.getLogger("shop").setLevel(Level.DEBUG);
    Program.await("the filter is removed", () -> logback.getTurboFilterList().isEmpty());
  }

  @ParameterizedTest
  @CsvSource({"''", "<encoder><pattern>%m</pattern></encoder>"})
  void aRecurringLogbackCallKeepsItsRequest(String encoder) throws Exception {
    Client client = logback(DRIVE + AUTOMATIC + "</url>" + encoder + "</appender>" + root("drive"));
    for (int request = 0; request < 6; request++) {
      logback.getMDCAdapter().put("request_id", "r" + request);
      logback.getLogger("shop").debug("query {}", request);
    }
    logback.getMDCAdapter().put("request_id", "r4");
    logback.getLogger("shop").error("failed");
    assertEquals(List.of("failed", "query 4"), client.takeRecords().stream().map(LoggedRecord::text).sorted().toList());
  }

  @ParameterizedTest
  @CsvSource({"''", "<PatternLayout pattern='%m'/>"})
  void aRecurringLog4jCallKeepsItsRequest(String layout) throws Exception {
    Client client = log4j(AUTOMATIC, layout, "<Root level='INFO'><AppenderRef ref='drive'/></Root>");
    for (int request = 0; request < 6; request++) {
      ThreadContext.put("request_id", "r" + request);
      log4j.getLogger("shop").debug("query {}", request);
    }
    ThreadContext.put("request_id", "r4");
    log4j.getLogger("shop").error("failed");
    assertEquals(List.of("failed", "query 4"), client.takeRecords().stream().map(LoggedRecord::text).sorted().toList());
  }

  @Test
  void log4jRecordsObjectsByTheirType() throws Exception {
    Client client = log4j(AUTOMATIC, "<ThresholdFilter level='TRACE'/>", "<Root level='INFO'><AppenderRef ref='drive'/></Root>");
    org.apache.logging.log4j.Logger logger = log4j.getLogger("shop");
    logger.debug("{} {}", new Order(), 7, new Declined());
    logger.debug(new Order());
    logger.debug(new ObjectMessage(new Order()));
    logger.debug("{}", () -> CALLS.incrementAndGet());
    logger.debug(() -> CALLS.incrementAndGet());
    log4j.getLogger("masked", new FormattedMessageFactory()).debug("card {}", 4111);
    String order = "<" + SELF + "$Order>";
    assertEquals(List.of(order + " 7", order, "<" + ObjectMessage.class.getName() + ">"), dump(client));
    assertFalse(logger.isDebugEnabled());
    awaitWarning(client, "the logger `masked`, which has the message factory");
    awaitWarning(client, "run their suppliers");
  }

  @ParameterizedTest
  @CsvSource({
    "'', <BurstFilter level='INFO' maxBurst='1' rate='0.001'/><AppenderRef ref='drive'/>, BurstFilter",
    "<BurstFilter level='INFO' maxBurst='1' rate='0.001'/>, <AppenderRef ref='drive'/>, BurstFilter",
    "'', <AppenderRef ref='drive'><BurstFilter level='INFO' maxBurst='1' rate='0.001'/></AppenderRef>, AppenderRef",
    "<PatternLayout pattern='%m $${shop:user}'/>, <AppenderRef ref='drive'/>, the lookup shop",
    "'', <AppenderRef ref='outer'/>, behind another"
  })
  void log4jSkipsWhatCouldMask(String inAppender, String inRoot, String warning) throws Exception {
    Client client = log4j(AUTOMATIC, inAppender, "<Root level='INFO'>" + inRoot + "</Root>");
    log4j.getLogger("shop").debug("card {}", 4111);
    log4j.getLogger("shop").atDebug().log("{}", () -> CALLS.incrementAndGet());
    log4j.getLogger("shop").info("accepted");
    assertEquals(List.of("accepted"), dump(client).stream().map(text -> text.split(" ")[0]).toList());
    awaitWarning(client, warning);
  }

  @Test
  void theExplicitFormHooksNothingInLog4j() throws Exception {
    Client client = log4j(EXPLICIT, "", "<Logger name='shop' level='DEBUG'/><Root level='INFO'><AppenderRef ref='drive'/></Root>");
    assertNull(log4j.getConfiguration().getFilter());
    log4j.getLogger("shop").atTrace().log("{}", () -> CALLS.incrementAndGet());
    log4j.getLogger("shop").atDebug().log("fluent {}", () -> List.of(1));
    assertEquals(List.of(), client.takeRecords());
    assertEquals(List.of("fluent [1]"), dump(client));
  }

  @Test
  void julWarnsUnlessALoggerEnablesTheLevel() {
    var handler = new io.logdrive.jul.LogdriveHandler("memory://?recorder=trace&level=info", java.util.Map.of(), null);
    var logger = java.util.logging.Logger.getLogger("disabled.calls");
    awaitWarning(handler.client(), "java.util.logging discards");
    logger.setLevel(java.util.logging.Level.FINEST);
    Program.await("the warning ends", () -> handler.client().obstacle == null);
    logger.setLevel(null);
    handler.close();
  }

  /** Runs where Logback's layout has no field {@code head}. */
  public static class WithoutField implements java.util.concurrent.Callable<List<String>> {
    @Override
    public List<String> call() throws Exception {
      DisabledCallsTest test = new DisabledCallsTest();
      Client client = test.logback(DRIVE + AUTOMATIC + "</url><encoder><pattern>%p %m</pattern></encoder></appender>" + root("drive"));
      test.logback.getLogger("shop").debug("disabled");
      test.logback.getLogger("shop").info("order {}", 1);
      awaitWarning(client, "converters are inaccessible");
      List<String> texts = new ArrayList<>(dump(client));
      test.logback.reset();
      return texts;
    }
  }

  @Test
  void aLayoutWhoseConvertersAreInaccessibleStillFormats() throws Exception {
    try (var loader = new io.logdrive.support.RenamingLoader("ch.qos.logback.core.pattern.PatternLayoutBase", "head")) {
      var scenario = (java.util.concurrent.Callable<?>) loader.loadClass(WithoutField.class.getName()).getConstructor().newInstance();
      assertTrue(scenario.getClass() != WithoutField.class);
      assertEquals(List.of("INFO order 1"), scenario.call());
    }
  }
}
