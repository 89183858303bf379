package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.PatternLayout;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.LoggingEvent;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.ContextBase;
import ch.qos.logback.core.FileAppender;
import ch.qos.logback.core.encoder.LayoutWrappingEncoder;
import io.logdrive.jul.LogdriveHandler;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.logging.FileHandler;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.XMLFormatter;
import java.util.stream.Stream;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.message.SimpleMessage;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** In two runs, a file gets the same bytes as that of the framework's own appender. */
class FormatterBytesTest {
  private static final int RUNS = 2;
  private static final List<String> MESSAGES = List.of("café 訂單", "", "first\n\tsecond\r\n", "\t\u001b[31m");
  private static final Exception THROWN = new IllegalStateException("declined", new Error("cause"));

  @TempDir private Path dir;

  private String url() {
    return "file://" + dir + "/logs/app.log?ring.dir=" + dir + "/ring";
  }

  private String own() {
    return dir + "/own.log";
  }

  private static String bytesOf(Path file) throws Exception {
    return Files.readString(file, StandardCharsets.ISO_8859_1);
  }

  private void assertSameFiles() throws Exception {
    assertTrue(Files.size(Path.of(own())) > 1000);
    assertEquals(bytesOf(Path.of(own())), bytesOf(dir.resolve("logs/app.log")));
  }

  private static LayoutWrappingEncoder<ILoggingEvent> encoder(String pattern, String charset) {
    PatternLayout layout = new PatternLayout();
    layout.setContext(new ch.qos.logback.classic.LoggerContext());
    layout.setPattern(pattern);
    layout.setFileHeader("<header>");
    layout.setFileFooter("<footer>");
    layout.start();
    LayoutWrappingEncoder<ILoggingEvent> encoder = new LayoutWrappingEncoder<>();
    encoder.setLayout(layout);
    encoder.setCharset(Charset.forName(charset));
    encoder.start();
    return encoder;
  }

  private static void run(Appender<ILoggingEvent> appender, List<String> messages, Exception thrown) {
    var logger = new ch.qos.logback.classic.LoggerContext().getLogger("shop");
    appender.setContext(new ContextBase());
    appender.start();
    for (String message : messages) {
      LoggingEvent event = new LoggingEvent("", logger, ch.qos.logback.classic.Level.WARN, message, thrown, null);
      event.setMDCPropertyMap(Map.of());
      appender.doAppend(event);
    }
    appender.stop();
  }

  @ParameterizedTest
  @CsvSource({"%highlight(%p) %m%n,UTF-8", "%m%n,ISO-8859-1", "%m;,GBK", "%p %m%n,UTF-16", "%m%n,UTF-16LE"})
  void logback(String pattern, String charset) throws Exception {
    for (int run = 0; run < RUNS; run++) {
      FileAppender<ILoggingEvent> file = new FileAppender<>();
      file.setFile(own());
      file.setEncoder(encoder(pattern, charset));
      var drive = new io.logdrive.logback.LogdriveAppender();
      drive.setUrl(url());
      drive.setEncoder(encoder(pattern, charset));
      run(file, MESSAGES, THROWN);
      run(drive, MESSAGES, THROWN);
    }
    assertSameFiles();
  }

  @Test
  void eachRotatedFileHasTheHeaderAndFooterAndAJsonFileHasNeither() throws Exception {
    var drive = new io.logdrive.logback.LogdriveAppender();
    drive.setUrl(url() + "&rotate.bytes=1KiB&destination.json=file://" + dir + "/json.log&destination.json.format=json");
    drive.setEncoder(encoder("%m%n", "ISO-8859-1"));
    String message = "é".repeat(600);
    run(drive, List.of(message, message, message), null);
    try (Stream<Path> files = Files.list(dir.resolve("logs"))) {
      List<Path> logs = files.filter(file -> file.getFileName().toString().startsWith("app.log")).toList();
      assertEquals(3, logs.size());
      for (Path log : logs) {
        assertEquals("<header>\n" + message + "\n<footer>", bytesOf(log));
      }
    }
    List<String> documents = Files.readAllLines(dir.resolve("json.log"));
    assertEquals(3, documents.size());
    assertTrue(documents.stream().allMatch(line -> line.contains("\"message\":\"" + message + "\",")), documents::toString);
  }

  @ParameterizedTest
  @CsvSource({"%p %m%n,UTF-8", "%m\\r\\n,ISO-8859-1", "%m%n,UTF-16BE"})
  void log4j(String pattern, String charset) throws Exception {
    var layout = org.apache.logging.log4j.core.layout.PatternLayout.newBuilder()
        .withPattern(pattern).withCharset(Charset.forName(charset)).withHeader("<header>").withFooter("<footer>").build();
    for (int run = 0; run < RUNS; run++) {
      var file = org.apache.logging.log4j.core.appender.FileAppender.newBuilder()
          .withFileName(own()).setName("own").setLayout(layout).build();
      var drive = io.logdrive.log4j2.LogdriveAppender.newBuilder().setName("drive").setUrl(url()).setLayout(layout).build();
      for (org.apache.logging.log4j.core.Appender appender : List.of(file, drive)) {
        appender.start();
        for (String message : MESSAGES) {
          appender.append(Log4jLogEvent.newBuilder()
              .setLevel(org.apache.logging.log4j.Level.WARN).setMessage(new SimpleMessage(message)).setThrown(THROWN).build());
        }
        appender.stop();
      }
    }
    assertSameFiles();
  }

  @Test
  void aFileThatTheClientStartsBeforeLog4jDoesHasTheHeader() throws Exception {
    var layout = org.apache.logging.log4j.core.layout.PatternLayout.newBuilder().withPattern("%m%n").withHeader("<header>").build();
    var drive = io.logdrive.log4j2.LogdriveAppender.newBuilder().setName("drive").setUrl(url()).setLayout(layout).build();
    Lease early = Lease.take(Map.of("url", url()), null, false, false, new byte[0], new byte[0], warning -> {});
    early.client().logger().log(Severity.INFO, "early");
    early.flush();
    early.release(false);
    drive.start();
    drive.stop();
    assertTrue(bytesOf(dir.resolve("logs/app.log")).matches("<header>\\S+ INFO early\n"));
  }

  @ParameterizedTest
  @ValueSource(strings = {"UTF-8", "ISO-8859-1", "UTF-16"})
  void julWithItsXmlFormatter(String charset) throws Exception {
    for (int run = 0; run < RUNS; run++) {
      List<LogRecord> records = MESSAGES.stream().map(message -> new LogRecord(Level.WARNING, message)).toList();
      records.get(0).setThrown(THROWN);
      for (Handler handler : List.of(new FileHandler(own(), true), new LogdriveHandler(url(), Map.of(), null))) {
        handler.setEncoding(charset);
        handler.setFormatter(new XMLFormatter());
        records.forEach(handler::publish);
        handler.close();
      }
    }
    assertSameFiles();
  }
}
