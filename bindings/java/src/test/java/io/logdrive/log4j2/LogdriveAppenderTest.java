package io.logdrive.log4j2;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.logdrive.support.Endless;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.MarkerManager;
import org.apache.logging.log4j.ThreadContext;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.appender.AppenderLoggingException;
import org.apache.logging.log4j.core.config.ConfigurationSource;
import org.apache.logging.log4j.core.config.xml.XmlConfiguration;
import org.apache.logging.log4j.core.impl.JdkMapAdapterStringMap;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.core.impl.MutableLogEvent;
import org.apache.logging.log4j.message.MapMessage;
import org.apache.logging.log4j.message.Message;
import org.apache.logging.log4j.message.ObjectMessage;
import org.apache.logging.log4j.message.ParameterizedMessage;
import org.apache.logging.log4j.message.ReusableMessageFactory;
import org.apache.logging.log4j.message.StringMapMessage;
import org.apache.logging.log4j.util.SortedArrayStringMap;
import org.apache.logging.log4j.util.StringMap;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class LogdriveAppenderTest {
  private Receiver receiver;
  private final LoggerContext context = new LoggerContext("test");
  private Logger logger;

  @BeforeEach
  void open() throws Exception {
    receiver = new Receiver();
    // The factory that Log4j uses by default: it makes messages that are used again.
    logger = context.getLogger("shop.Cart", ReusableMessageFactory.INSTANCE);
  }

  @AfterEach
  void close() throws Exception {
    ThreadContext.clearAll();
    context.stop();
    receiver.close();
  }

  /** By the file that users write; also shows that the plugin is found. */
  private LogdriveAppender configure(String url, String attributes, String inner) throws IOException {
    String file =
        "<Configuration status='OFF'><Appenders><Logdrive name='drive' url='" + url.replace("&", "&amp;") + "' "
            + attributes + ">" + inner + "</Logdrive></Appenders>"
            + "<Loggers><Root level='ALL'><AppenderRef ref='drive'/></Root></Loggers></Configuration>";
    ConfigurationSource source =
        new ConfigurationSource(new ByteArrayInputStream(file.getBytes(StandardCharsets.UTF_8)));
    context.start(new XmlConfiguration(context, source));
    return context.getConfiguration().getAppender("drive");
  }

  @Test
  void everythingOfAnEventTravels() throws Exception {
    configure(receiver.url(), "stream='shop'", "<Property name='linger'>1ms</Property>");
    ThreadContext.put("request", "r-1");
    ThreadContext.push("nested");
    logger.warn(
        MarkerManager.getMarker("SLOW").setParents(MarkerManager.getMarker("SQL")),
        "{} of {}", "grüße", 2, new IllegalStateException("outer", new RuntimeException("inner")));
    logger.info(new StringMapMessage().with("status", "503").with("path", "/cart"));
    context.stop();
    String record = receiver.record("\"value\":\"grüße of 2\"");
    for (String part :
        List.of("\"topic\":\"shop\"", "\"severity\":\"WARN\"", "\"logger\":\"shop.Cart\"", "\"request\":\"r-1\"",
            "\"thread\":\"" + Thread.currentThread().getName() + "\"", "\"ndc\":\"[nested]\"", "SLOW[ SQL ]",
            "\"exception.type\":\"java.lang.IllegalStateException\"", "\"exception.message\":\"outer\"",
            "Caused by: java.lang.RuntimeException: inner")) {
      assertTrue(record.contains(part), part + " in " + record);
    }
    assertEquals(19, record.split("\"event.time_ns\":\"")[1].indexOf('"'), "nanoseconds since 1970");
    String map = receiver.record("\"severity\":\"INFO\"");
    assertTrue(map.contains("\"path\":\"/cart\",\"status\":\"503\""), map);
  }

  @Test
  void aRecordSaysWhichStatementMadeIt() throws Exception {
    configure(receiver.url(), "", "<Property name='template'>text</Property>");
    logger.info("{} of {}", 1, 2);
    logger.info(new StringMapMessage().with("status", "503"));
    context.stop();
    assertTrue(receiver.record("\"value\":\"1 of 2\"").contains("\"template\":\"{} of {}\""));
    assertFalse(receiver.record("status").contains("template"));
  }

  @Test
  void levelsAreMappedAlsoThoseInBetween() throws Exception {
    configure(receiver.url(), "", "");
    for (String level : List.of("TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL")) {
      logger.log(Level.valueOf(level), "at " + level);
    }
    logger.log(Level.forName("NOTICE", 350), "at NOTICE");
    context.stop();
    for (String level : List.of("TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL")) {
      assertTrue(receiver.record("\"at " + level + "\"").contains("\"severity\":\"" + level + "\""));
    }
    assertTrue(receiver.record("\"at NOTICE\"").contains("\"severity\":\"INFO\""));
  }

  @Test
  void aLayoutMakesTheWholeRecord() throws Exception {
    configure(receiver.url(), "", "<PatternLayout pattern='%p %c %m%n'/>");
    logger.info("text");
    context.stop();
    assertEquals(List.of("INFO shop.Cart text"), receiver.texts());
    assertTrue(receiver.record("text").contains("\"attributes\":{}"));
  }

  @Test
  void aDelayedEventKeepsItsTimeAndLevelName() throws Exception {
    Log4jLogEvent.Builder event = Log4jLogEvent.newBuilder().setMessage(new ObjectMessage("late"));
    event.setLevel(Level.forName("NOTICE", 350)).setTimeMillis(1_700_000_000_123L);
    configure(receiver.url() + "&format=ecs", "", "").append(event.build());
    context.stop();
    String document = receiver.texts().get(0);
    assertTrue(document.contains("\"@timestamp\":\"2023-11-14T22:13:20.123000000Z\""), document);
    assertTrue(document.contains("\"level_name\":\"NOTICE\""), document);
  }

  @Test
  void jsonFromALayoutPassesThrough() throws Exception {
    configure(receiver.url() + "&format=ecs&passthrough=true", "", "<PatternLayout pattern='{\"order\":%m}%n'/>");
    logger.info("7");
    context.stop();
    assertTrue(receiver.texts().get(0).contains("\"order\":7"), receiver.texts().toString());
  }

  @Test
  void eachEventHasItsOwnContext() throws Exception {
    LogdriveAppender appender = configure("memory://", "", "");
    for (Map<String, String> entries :
        List.<Map<String, String>>of(Map.of("a", "1"), Map.of("a", "2"), Map.of("b", "2"), Map.of("a", "1", "b", "2"), Map.of())) {
      ThreadContext.clearMap();
      ThreadContext.putAll(entries);
      logger.info("text");
      Map<String, String> found = appender.client().takeRecords().get(0).attributes();
      found.keySet().removeAll(List.of("logger", "thread", "event.time_ns"));
      assertEquals(entries, found);
    }
  }

  @Test
  void aLoggedMapBecomesAttributesUnlessItsTextHidesThem() throws Exception {
    LogdriveAppender appender = configure("memory://", "", "");
    @SuppressWarnings("serial")
    Map<String, Object> masking =
        new HashMap<>(Map.of("card", 4111)) {
          @Override
          public String toString() {
            return "{card=****}";
          }
        };
    logger.info(Map.of("order", 7));
    logger.info((Message) new ObjectMessage(Map.of("order", 8)));
    logger.info(masking);
    assertEquals(
        List.of("{order=7} 7 null", "{order=8} 8 null", "{card=****} null null"),
        appender.client().takeRecords().stream()
            .map(it -> it.text() + " " + it.attributes().get("order") + " " + it.attributes().get("card"))
            .toList());
  }

  @Test
  void aMapThatIsAnArgumentSetsNoAttributes() throws Exception {
    LogdriveAppender appender = configure("memory://", "", "");
    Map<String, String> parameters = Map.of("service", "theirs");
    logger.info("{}", parameters);
    logger.info((Message) new ParameterizedMessage("{}", parameters));
    logger.printf(Level.INFO, "%s", parameters);
    assertEquals(
        List.of("{service=theirs} null", "{service=theirs} null", "{service=theirs} null"),
        appender.client().takeRecords().stream().map(it -> it.text() + " " + it.attributes().get("service")).toList());
  }

  @Test
  void aVirtualThreadIsIdentified() throws Exception {
    LogdriveAppender appender = configure("memory://", "", "");
    Thread thread = Thread.startVirtualThread(() -> logger.info("hello"));
    thread.join();
    assertEquals("virtual-" + thread.threadId(), appender.client().takeRecords().get(0).attributes().get("thread"));
  }

  @ParameterizedTest
  @ValueSource(strings = {"template=text", "level=info,db=debug", "level=warn,shop=info", "site.rate_max=1000/s"})
  void appendingAllocatesNothing(String options) throws Exception {
    LogdriveAppender appender = configure("memory://?" + options, "mdcKey='user'", "");
    MutableLogEvent event = new MutableLogEvent();
    event.setLoggerName("shop.Cart");
    event.setLevel(Level.INFO);
    Message message = ReusableMessageFactory.INSTANCE.newMessage("{} of {}", "größe".repeat(50), 2);
    event.setMessage(message);
    ReusableMessageFactory.release(message);
    var threads = (com.sun.management.ThreadMXBean) ManagementFactory.getThreadMXBean();
    Map<String, String> entries = Map.of("user", "Zoë", "path", "/cart".repeat(20));
    // The garbage-free thread context, and the default one.
    for (StringMap contextData : List.of(new SortedArrayStringMap(entries), new JdkMapAdapterStringMap(entries, true))) {
      event.setContextData(contextData);
      long least = Long.MAX_VALUE;
      for (int call = 0; call < 50; call++) {
        long before = threads.getCurrentThreadAllocatedBytes();
        appender.append(event);
        least = Math.min(least, threads.getCurrentThreadAllocatedBytes() - before);
      }
      assertEquals(0, least);
      assertEquals(50, appender.client().takeRecords().stream().filter(it -> it.attributes().entrySet().containsAll(entries.entrySet())).count());
    }
  }

  @Test
  void aValueThatLogsDoesNotCorruptTheOuterEvent() throws Exception {
    LogdriveAppender appender = configure("memory://", "", "");
    Object value =
        new Object() {
          @Override
          public String toString() {
            logger.info("inner");
            return "value";
          }
        };
    Log4jLogEvent.Builder event = Log4jLogEvent.newBuilder().setLevel(Level.INFO).setMessage(new ObjectMessage("outer"));
    appender.append(event.setContextData(new SortedArrayStringMap(Map.of("name", value))).build());
    assertEquals(
        List.of("inner null", "outer value"),
        appender.client().takeRecords().stream().map(it -> it.text() + " " + it.attributes().get("name")).sorted().toList());
  }

  /** T31: messages of the reusable factory, and one event that is filled again and again. */
  @Test
  void eventsThatAreUsedAgainAreCopied() throws Exception {
    LogdriveAppender appender = configure(receiver.url(), "", "");
    for (int number = 0; number < 100; number++) {
      logger.info("message {}", number);
    }
    MutableLogEvent event = new MutableLogEvent();
    for (int number = 0; number < 100; number++) {
      event.setLevel(Level.INFO);
      event.setLoggerName("shop.Cart");
      event.setMessage(ReusableMessageFactory.INSTANCE.newMessage("event {}", number));
      appender.append(event);
      event.clear();
    }
    context.stop();
    List<String> expected = IntStream.range(0, 200).mapToObj(n -> (n < 100 ? "message " : "event ") + n % 100).toList();
    assertEquals(expected, receiver.texts());
  }

  @Test
  void aRefusedRecordThrowsOnlyIfAskedTo() throws Exception {
    LogdriveAppender appender = configure(receiver.url() + "&record.truncate=false", "", "");
    logger.info("x".repeat(300_000));
    assertEquals(1, appender.client().stats().value("refused.record_too_large"));
    configure(receiver.url() + "&record.truncate=false", "ignoreExceptions='false'", "");
    assertThrows(AppenderLoggingException.class, () -> logger.info("x".repeat(300_000)));
  }

  @Test
  void anObjectWhoseTextNeverEndsCostsItsTextAndNothingElse() throws Exception {
    LogdriveAppender appender = configure(receiver.url(), "", "");
    for (Message message : List.of(new ObjectMessage(new Endless()), new MapMessage<>(Map.of("order", new Endless())))) {
      appender.append(Log4jLogEvent.newBuilder().setLevel(Level.ERROR).setMessage(message).build());
    }
    context.stop();
    String named = "io.logdrive.support.Endless threw java.lang.StackOverflowError";
    assertTrue(receiver.record("\"value\":\"(" + named).contains("ERROR"));
    assertTrue(receiver.record("\"order\":\"(" + named).contains("ERROR"));
  }

  @Test
  void aWrongConfigurationLeavesTheApplicationRunning() throws Exception {
    assertNull(configure("receivers://h:1/t?codecc=lz4", "", ""));
    logger.info("nowhere");
    assertNull(configure("", "", "").client());
  }

  @Test
  void aReconfigurationUnderLoadLosesNothing() throws Exception {
    LogdriveAppender first = configure(receiver.url(), "", "");
    AtomicBoolean isEnough = new AtomicBoolean();
    AtomicLong logged = new AtomicLong();
    Thread load =
        new Thread(
            () -> {
              while (!isEnough.get()) {
                logger.info("record {}", logged.getAndIncrement());
                if (logged.get() % 100 == 0) {
                  Thread.yield();
                }
              }
            });
    load.start();
    for (int round = 0; round < 3; round++) {
      long before = logged.get();
      Program.await("the load goes on", () -> logged.get() > before + 500);
      assertSame(first.client(), configure(receiver.url(), "", "").client(), "the client outlives the appender");
    }
    long before = logged.get();
    Program.await("the load goes on", () -> logged.get() > before + 500);
    isEnough.set(true);
    load.join();
    long refused = first.client().stats().refused();
    context.stop();
    receiver.verified();
    List<String> texts = receiver.texts();
    assertEquals(logged.get() - refused, texts.size());
    assertEquals(texts.size(), texts.stream().distinct().count());
  }
}
