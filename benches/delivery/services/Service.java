import io.opentelemetry.instrumentation.logback.appender.v1_0.OpenTelemetryAppender;
import io.opentelemetry.sdk.autoconfigure.AutoConfiguredOpenTelemetrySdk;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.RandomAccessFile;
import java.nio.ByteOrder;
import java.nio.LongBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BiConsumer;
import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.ThreadContext;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;

/** A service that logs with Logback or Log4j: FRAMEWORK OUTPUT. ../driver.py has its protocol. */
public final class Service {
  private static final String LOGGER = "shop.orders";
  private static final int TIMES_PER_CALL = 3;

  private interface Logger {
    void info(String template, Object number, Object text);
  }

  private record Line(String requestId, String user, String text) {
    static Line parse(String line) {
      String[] parts = line.split(" ", 3);
      return new Line(parts[0], parts[1], parts[2]);
    }
  }

  private final Logger logger;
  private final BiConsumer<String, String> setField;
  private final List<Line> lines;
  private final LongBuffer times;

  private Service(Logger logger, BiConsumer<String, String> setField) throws IOException {
    this.logger = logger;
    this.setField = setField;
    lines = Files.readAllLines(Path.of(System.getenv("CORPUS"))).stream().map(Line::parse).toList();
    try (var file = new RandomAccessFile(System.getenv("CALLS"), "rw")) {
      var bytes = file.getChannel().map(FileChannel.MapMode.READ_WRITE, 0, file.length());
      times = bytes.order(ByteOrder.nativeOrder()).asLongBuffer();
    }

    setField.accept("tenant", "acme");
    setField.accept("route", "/orders");
    setField.accept("zone", "eu-1");
  }

  private void log(long number, Line line) {
    setField.accept("request_id", line.requestId());
    setField.accept("user", line.user());
    logger.info("record #{}: {}", number, line.text());
  }

  private void run(long first, int count, long deadline) {
    long now = System.nanoTime();
    for (int index = 0; index < count && now <= deadline; index++) {
      int at = index * TIMES_PER_CALL;
      while (times.get(at) > now) {
        LockSupport.parkNanos(times.get(at) - now);
        now = System.nanoTime();
      }

      times.put(at + 1, now);
      log(first + index, lines.get(index % lines.size()));
      now = System.nanoTime();
      times.put(at + 2, now);
    }
  }

  public static void main(String[] arguments) throws IOException {
    // The frameworks print some of their errors to standard output.
    var answers = System.out;
    System.setOut(System.err);

    Service service =
        arguments[0].equals("Logback")
            ? new Service(LoggerFactory.getLogger(LOGGER)::info, MDC::put)
            : new Service(LogManager.getLogger(LOGGER)::info, ThreadContext::put);
    if (arguments[1].equals("otel")) {
      var sdk = AutoConfiguredOpenTelemetrySdk.initialize().getOpenTelemetrySdk();
      OpenTelemetryAppender.install(sdk);
    }

    service.logger.info("started {} with {}", arguments[0], arguments[1]);
    answers.println("ready");
    var commands = new BufferedReader(new InputStreamReader(System.in));
    for (String command = commands.readLine(); command != null; command = commands.readLine()) {
      String[] words = command.split(" ");
      service.run(Long.parseLong(words[0]), Integer.parseInt(words[1]), Long.parseLong(words[2]));
      answers.println("ready");
    }
    System.exit(0);
  }
}
