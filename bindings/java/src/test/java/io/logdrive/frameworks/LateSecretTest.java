package io.logdrive.frameworks;

import static org.junit.jupiter.api.Assertions.assertThrows;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import com.sun.net.httpserver.HttpServer;
import io.logdrive.Logdrive;
import io.logdrive.LogdriveException;
import io.logdrive.jul.LogdriveHandler;
import io.logdrive.logback.LogdriveAppender;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.message.SimpleMessage;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** An appender whose token file is missing keeps its records until that appears. */
class LateSecretTest {
  @TempDir Path folder;
  private final StringBuffer received = new StringBuffer();
  private HttpServer server;
  private String url;

  @BeforeEach
  void startServer() throws Exception {
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext(
        "/",
        exchange -> {
          received.append(new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8));
          exchange.sendResponseHeaders(204, -1);
          exchange.close();
        });
    server.start();
    url =
        "http://127.0.0.1:" + server.getAddress().getPort() + "/logs?codec=none&ring.dir=" + folder + "/ring"
            + "&sasl.insecure_cleartext=true&sasl.mechanism=oauthbearer&sasl.token_file=" + folder.resolve("late.token");
  }

  @AfterEach
  void stopServer() {
    Receiver.awaitClosers();
    server.stop(0);
  }

  private void assertDeliveredWithToken() throws Exception {
    Files.writeString(folder.resolve("late.token"), "made-up");
    Program.await("the record arrives", () -> received.indexOf("early") >= 0);
  }

  @Test
  void logback() throws Exception {
    LoggerContext context = new LoggerContext();
    context.setMDCAdapter(new LogbackMDCAdapter());
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(url);
    appender.start();
    context.getLogger("shop").addAppender(appender);

    context.getLogger("shop").warn("early");

    Program.await("a warning", () -> context.getStatusManager().getCopyOfStatusList().toString().contains("late.token"));
    assertDeliveredWithToken();
    context.stop();
  }

  @Test
  void log4j() throws Exception {
    var builder = io.logdrive.log4j2.LogdriveAppender.newBuilder();
    builder.setName("late");
    builder.setUrl(url);
    var appender = builder.build();
    appender.start();

    appender.append(Log4jLogEvent.newBuilder().setLevel(org.apache.logging.log4j.Level.WARN).setMessage(new SimpleMessage("early")).build());

    assertDeliveredWithToken();
    appender.stop();
  }

  @Test
  void jul() throws Exception {
    LogdriveHandler handler = new LogdriveHandler();
    handler.setUrl(url);

    handler.publish(new LogRecord(Level.WARNING, "early"));

    assertDeliveredWithToken();
    handler.close();
  }

  @Test
  void anOpenByTheProgramThrows() {
    assertThrows(LogdriveException.class, () -> Logdrive.open(url));
    assertThrows(LogdriveException.class, () -> new LogdriveHandler(url, Map.of(), null));
  }
}
