package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.AsyncAppender;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import io.logdrive.jul.LogdriveHandler;
import io.logdrive.logback.LogdriveAppender;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.logging.log4j.core.config.ConfigurationSource;
import org.apache.logging.log4j.core.config.xml.XmlConfiguration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Text that is built at run time never names a site. */
class SiteNamesTest {
  private static final String LIMITED = "memory://?site.rate_max=1/h";
  private static final String SECRET = String.join("-", "made", "up");

  /** Makes a call often enough to be deferred and limited. Returns the caption of its line. */
  private static String repeat(Runnable call) {
    for (int n = 0; n < 5; n++) {
      call.run();
    }
    return "at io.logdrive.SiteNamesTest:" + new Throwable().getStackTrace()[1].getLineNumber();
  }

  private static Set<Object> limitedSites(Client client) {
    client.close();
    return client.takeRecords().stream()
        .filter(record -> record.attributes().containsKey("suppressed"))
        .map(record -> record.attributes().get("site"))
        .collect(Collectors.toSet());
  }

  private static LogdriveAppender appender(LoggerContext context, String url) {
    context.setMDCAdapter(new LogbackMDCAdapter());
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url);
    appender.start();
    return appender;
  }

  private static String metrics(Receiver receiver) {
    String tool = System.getProperty("logdrive.binary");
    try {
      return Program.run(List.of(tool, "metrics", "--dir", receiver.dir() + "/ring")).output();
    } catch (IOException failure) {
      throw new UncheckedIOException(failure);
    }
  }

  @Test
  void metricsNameFormattedAndDeferredCallsByTheirLine() throws Exception {
    try (Receiver receiver = new Receiver()) {
      LoggerContext context = new LoggerContext();
      ch.qos.logback.classic.Logger log = context.getLogger("shop");
      log.addAppender(appender(context, receiver.url() + "&name=shop&redact=password"));
      String json = repeat(() -> log.info("{\"password\":\"" + SECRET + "\",\"options\":{}}"));
      String login = repeat(() -> log.info("login of " + SECRET + " took {} ms", 5));
      String counted = "(?s)(.*logdrive_site_records[^\n]* 5\n){2}.*";
      Program.await("both sites are counted", () -> metrics(receiver).matches(counted));
      String metrics = metrics(receiver);
      context.stop();
      Receiver.awaitClosers();
      assertFalse(metrics.contains(SECRET), metrics);
      for (String caption : List.of(json, login)) {
        assertTrue(metrics.contains("site=\"shop\",format=\"" + caption + "\"} 5\n"), metrics);
      }
    }
  }

  @Test
  void behindAQueueOnlyALiteralIsShown() {
    LoggerContext context = new LoggerContext();
    LogdriveAppender appender = appender(context, LIMITED);
    Client client = appender.client();
    AsyncAppender queue = new AsyncAppender();
    queue.setContext(context);
    queue.setMaxFlushTime(0);
    queue.addAppender(appender);
    queue.start();
    ch.qos.logback.classic.Logger log = context.getLogger("queued");
    log.addAppender(queue);
    repeat(() -> log.info(SECRET + " took {} ms", 5));
    repeat(() -> log.info("took {} ms", 5));
    queue.stop();
    assertEquals(Set.of("queued: (any message)", "queued: took {} ms"), limitedSites(client));
  }

  @ParameterizedTest
  @ValueSource(strings = {"", "<PatternLayout pattern='%m'/>"})
  void log4jReportsTheLine(String layout) throws IOException {
    String file =
        "<Configuration status='OFF'><Appenders><Logdrive name='drive' url='" + LIMITED + "'>"
            + layout + "</Logdrive></Appenders><Loggers><Root level='INFO'>"
            + "<AppenderRef ref='drive'/></Root></Loggers></Configuration>";
    try (var context = new org.apache.logging.log4j.core.LoggerContext("names")) {
      var source = new ConfigurationSource(new ByteArrayInputStream(file.getBytes()));
      context.start(new XmlConfiguration(context, source));
      io.logdrive.log4j2.LogdriveAppender drive = context.getConfiguration().getAppender("drive");
      String caption = repeat(() -> context.getLogger("web").info(SECRET + " took {} ms", 5));
      assertEquals(Set.of("web: " + caption), limitedSites(drive.client()));
    }
  }

  @Test
  void behindLog4jsQueueALiteralHasItsOwnSite() throws IOException {
    String file =
        "<Configuration status='OFF'><Appenders><Logdrive name='drive' url='" + LIMITED + "'/>"
            + "<Async name='queue'><AppenderRef ref='drive'/></Async></Appenders>"
            + "<Loggers><Root level='INFO'><AppenderRef ref='queue'/></Root></Loggers></Configuration>";
    try (var context = new org.apache.logging.log4j.core.LoggerContext("queued")) {
      var source = new ConfigurationSource(new ByteArrayInputStream(file.getBytes()));
      context.start(new XmlConfiguration(context, source));
      io.logdrive.log4j2.LogdriveAppender drive = context.getConfiguration().getAppender("drive");
      repeat(() -> context.getLogger("jobs").info(SECRET + " took {} ms", 5));
      repeat(() -> context.getLogger("jobs").info("took {} ms", 5));
      context.getConfiguration().getAppender("queue").stop();
      assertEquals(Set.of("jobs: (any message)", "jobs: took {} ms"), limitedSites(drive.client()));
    }
  }

  @Test
  void builtTextsDoNotUseUpTheLimitOfALiteral() {
    LoggerContext context = new LoggerContext();
    LogdriveAppender appender = appender(context, LIMITED);
    Client client = appender.client();
    ch.qos.logback.classic.Logger log = context.getLogger("mixed");
    log.addAppender(appender);
    for (int n = 0; n < 200; n++) {
      log.info("user " + n + " did {}", "it");
    }
    log.info("rare payment {}", 1);
    log.info("rare constant");
    client.close();
    List<String> rare =
        client.takeRecords().stream()
            .map(LoggedRecord::text)
            .filter(message -> message.startsWith("rare"))
            .collect(Collectors.toList());
    assertEquals(List.of("rare payment 1", "rare constant"), rare);
  }

  private static void warn(java.util.logging.Logger log, String template) {
    log.log(java.util.logging.Level.WARNING, template, 5);
  }

  @Test
  void julReportsTheLineThatCallsAWrapper() {
    LogdriveHandler handler = new LogdriveHandler(LIMITED, Map.of(), null);
    java.util.logging.Logger log = java.util.logging.Logger.getLogger("wrapped");
    log.setUseParentHandlers(false);
    log.addHandler(handler);
    String caption = repeat(() -> warn(log, SECRET + " took {0} ms"));
    assertEquals(Set.of("wrapped: " + caption), limitedSites(handler.client()));
    log.removeHandler(handler);
    handler.close();
  }

  @Test
  void theDirectApiReportsTheLogger() {
    Client client = Logdrive.open(LIMITED);
    Logger log = client.logger();
    repeat(() -> log.with("logger", "a").with("template", SECRET).info("text"));
    repeat(() -> log.atSite("b", SECRET).admit(Severity.INFO, "b", SECRET, log.attributes()));
    assertEquals(Set.of("a: (any message)", "b: (any message)"), limitedSites(client));
  }
}
