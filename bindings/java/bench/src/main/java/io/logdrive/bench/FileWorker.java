package io.logdrive.bench;

import ch.qos.logback.classic.AsyncAppender;
import ch.qos.logback.core.FileAppender;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.RandomAccessFile;
import java.lang.management.ManagementFactory;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.locks.LockSupport;
import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.ThreadContext;
import org.apache.logging.log4j.core.LoggerContext;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;

/** One Java contender of benches/frameworks/run.py, which describes the protocol: CONTENDER FILE URL. */
public final class FileWorker {
  private static final String LOGGER = "com.example.shop.OrderService";
  private static final String TOOK = "order {} of {} took {} ms";
  private static final String FAILED = "order {} of {} failed";
  private static final String[] USERS = {"ada", "grace", "edsger", "barbara"};
  private static final Map<String, String> CONSTANT_FIELDS = Map.of("tenant", "acme", "route", "/orders", "zone", "eu-1");
  private static final int REQUESTS = 4096;
  private static final int CALLS_PER_REQUEST = 4;
  private static final String[] TRACES = randomIds(16);
  private static final String[] SPANS = randomIds(8);
  private static final String PATTERN = "%d{yyyy-MM-dd HH:mm:ss,SSS} %p [%t] %c %m %X%n%ex";
  private static final Duration PATIENCE = Duration.ofMinutes(1);
  private static final int BURST_CALLS = 2000;
  private static final int EXCEPTION_BURST_CALLS = 200;
  private static final int EXCEPTION_DEPTH = 35;
  private static final long PACE_NANOS = 50_000;

  private interface Framework {
    void info(Long order, String user, Integer millis);

    void error(Long order, String user, Throwable thrown);

    void info(String text);

    void setContext(Map<String, String> fields);

    void setField(String name, String value);

    void flush() throws IOException;
  }

  private static final class Logback implements Framework {
    private final org.slf4j.Logger log;
    private final Object appender;

    Logback(String contender, Path file, String url) throws IOException {
      String encoder =
          contender.endsWith("logstash")
              ? "<encoder class='net.logstash.logback.encoder.LogstashEncoder'/>"
              : "<encoder><pattern>" + PATTERN.replace("yyyy-MM-dd HH:mm:ss,SSS", "ISO8601") + "</pattern></encoder>";
      String appenders =
          contender.startsWith("logdrive")
              ? "<appender name='out' class='io.logdrive.logback.LogdriveAppender'><url>" + url + "</url>"
                  + (contender.endsWith("pattern") ? encoder : "") + "</appender>"
              : "<appender name='file' class='ch.qos.logback.core.FileAppender'><file>" + file + "</file>"
                  + "<immediateFlush>false</immediateFlush><bufferSize>256KB</bufferSize>" + encoder + "</appender>"
                  + "<appender name='out' class='ch.qos.logback.classic.AsyncAppender'><queueSize>8192</queueSize>"
                  + "<discardingThreshold>0</discardingThreshold><appender-ref ref='file'/></appender>";
      String root = "<root level='INFO'><appender-ref ref='out'/></root>";
      configure("logback.configurationFile", file, "<configuration>" + appenders + root + "</configuration>");
      log = LoggerFactory.getLogger(LOGGER);
      appender = ((ch.qos.logback.classic.Logger) LoggerFactory.getLogger("ROOT")).getAppender("out");
    }

    @Override
    public void info(Long order, String user, Integer millis) {
      log.info(TOOK, order, user, millis);
    }

    @Override
    public void error(Long order, String user, Throwable thrown) {
      log.error(FAILED, order, user, thrown);
    }

    @Override
    public void info(String text) {
      log.info(text);
    }

    @Override
    public void setContext(Map<String, String> fields) {
      MDC.setContextMap(fields);
    }

    @Override
    public void setField(String name, String value) {
      MDC.put(name, value);
    }

    @Override
    public void flush() throws IOException {
      if (appender instanceof io.logdrive.logback.LogdriveAppender ours) {
        ours.client().flush(PATIENCE);
      } else if (appender instanceof AsyncAppender queue && queue.getNumberOfElementsInQueue() == 0) {
        ((FileAppender<?>) queue.getAppender("file")).getOutputStream().flush();
      }
    }
  }

  private static final class Log4j implements Framework {
    private final org.apache.logging.log4j.Logger log;
    private final Object appender;

    Log4j(String contender, Path file, String url) throws IOException {
      String layout = contender.endsWith("json") ? "<JsonTemplateLayout/>" : "<PatternLayout pattern='" + PATTERN + "'/>";
      String out = "<Logdrive name='out' url='" + url + "'>" + (contender.endsWith("pattern") ? layout : "") + "</Logdrive>";
      if (!contender.startsWith("logdrive")) {
        out = "<RandomAccessFile name='out' fileName='" + file + "' immediateFlush='false'>" + layout + "</RandomAccessFile>";
        System.setProperty("log4j2.contextSelector", "org.apache.logging.log4j.core.async.AsyncLoggerContextSelector");
      }
      System.setProperty("log4j2.enableThreadlocals", "true");
      String loggers = "<Loggers><Root level='info' includeLocation='false'><AppenderRef ref='out'/></Root></Loggers>";
      configure("log4j2.configurationFile", file, "<Configuration><Appenders>" + out + "</Appenders>" + loggers + "</Configuration>");
      log = LogManager.getLogger(LOGGER);
      appender = LoggerContext.getContext(false).getConfiguration().getAppender("out");
    }

    @Override
    public void info(Long order, String user, Integer millis) {
      log.info(TOOK, order, user, millis);
    }

    @Override
    public void error(Long order, String user, Throwable thrown) {
      log.error(FAILED, order, user, thrown);
    }

    @Override
    public void info(String text) {
      log.info(text);
    }

    @Override
    public void setContext(Map<String, String> fields) {
      ThreadContext.clearMap();
      ThreadContext.putAll(fields);
    }

    @Override
    public void setField(String name, String value) {
      ThreadContext.put(name, value);
    }

    /** The async logger flushes its file whenever its queue is empty. */
    @Override
    public void flush() {
      if (appender instanceof io.logdrive.log4j2.LogdriveAppender ours) {
        ours.client().flush(PATIENCE);
      }
    }
  }

  private final Framework framework;
  private final Path file;
  /** Boxed beforehand, so that the calls allocate only what the logger does. */
  private Long[] orders;

  private boolean hasFields;
  private boolean hasExceptions;
  private int marks;

  private FileWorker(Framework framework, Path file) {
    this.framework = framework;
    this.file = file;
  }

  private static void configure(String property, Path file, String xml) throws IOException {
    System.setProperty(property, Files.writeString(Path.of(file + ".xml"), xml).toString());
  }

  private static String[] randomIds(int bytes) {
    Random random = new Random(bytes);
    byte[] id = new byte[bytes];
    String[] ids = new String[REQUESTS];
    for (int at = 0; at < ids.length; at++) {
      random.nextBytes(id);
      ids[at] = HexFormat.of().formatHex(id);
    }
    return ids;
  }

  private static Throwable failure(int depth) {
    return depth > 0 ? failure(depth - 1) : new IllegalStateException("no payment", new IOException("connection reset"));
  }

  private void log(int from, int to) {
    for (int at = from; at < to; at++) {
      if (hasFields && at % CALLS_PER_REQUEST == 0) {
        int request = at / CALLS_PER_REQUEST % REQUESTS;
        framework.setField("trace", TRACES[request]);
        framework.setField("span", SPANS[request]);
      }

      if (hasExceptions) {
        framework.error(orders[at], USERS[at & 3], failure(EXCEPTION_DEPTH));
      } else {
        framework.info(orders[at], USERS[at & 3], at & 127);
      }
    }
  }

  /** Returns when the file has everything that was logged. */
  private void drain() throws IOException {
    String mark = "mark " + ++marks + ".";
    framework.info(mark);
    framework.flush();
    while (!tail().contains(mark)) {
      LockSupport.parkNanos(500_000);
      framework.flush();
    }
  }

  private String tail() throws IOException {
    try (RandomAccessFile in = new RandomAccessFile(file.toFile(), "r")) {
      long length = in.length();
      byte[] tail = new byte[(int) Math.min(length, 1024)];
      in.seek(length - tail.length);
      in.readFully(tail);
      return new String(tail, StandardCharsets.ISO_8859_1);
    }
  }

  private double rate() throws IOException {
    long start = System.nanoTime();
    log(0, orders.length);
    drain();
    return orders.length * 1e9 / (System.nanoTime() - start);
  }

  private double cpu() throws IOException {
    long start = processNanos();
    log(0, orders.length);
    drain();
    return (processNanos() - start) / (double) orders.length;
  }

  private static long processNanos() {
    return ManagementFactory.getPlatformMXBean(com.sun.management.OperatingSystemMXBean.class).getProcessCpuTime();
  }

  private double burst() throws IOException {
    int calls = hasExceptions ? EXCEPTION_BURST_CALLS : BURST_CALLS;
    double[] times = new double[orders.length / calls];
    for (int burst = 0; burst < times.length; burst++) {
      long start = ManagementFactory.getThreadMXBean().getCurrentThreadCpuTime();
      log(burst * calls, (burst + 1) * calls);
      times[burst] = (ManagementFactory.getThreadMXBean().getCurrentThreadCpuTime() - start) / (double) calls;
      drain();
    }
    Arrays.sort(times);
    return times[times.length / 2];
  }

  private double paced() throws IOException {
    long[] times = new long[orders.length];
    for (int at = 0; at < times.length; at++) {
      long start = System.nanoTime();
      log(at, at + 1);
      times[at] = System.nanoTime() - start;
      while (System.nanoTime() - start < PACE_NANOS) {
        Thread.onSpinWait();
      }
    }
    drain();
    return Arrays.stream(times).sorted().limit(times.length - times.length / 100).average().orElseThrow();
  }

  private double run(String mode, String workload, int count) throws IOException {
    orders = new Long[count];
    Arrays.setAll(orders, Long::valueOf);
    hasFields = workload.equals("fields");
    hasExceptions = workload.equals("exception");
    framework.setContext(hasFields ? CONSTANT_FIELDS : Map.of());
    return switch (mode) {
      case "rate" -> rate();
      case "cpu" -> cpu();
      case "burst" -> burst();
      default -> paced();
    };
  }

  public static void main(String[] arguments) throws IOException {
    String contender = arguments[0];
    Path file = Files.createFile(Path.of(arguments[1]));
    String url = arguments[2].replace("&", "&amp;");
    Framework framework = contender.contains("logback") ? new Logback(contender, file, url) : new Log4j(contender, file, url);
    FileWorker worker = new FileWorker(framework, file);
    BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = commands.readLine(); line != null; line = commands.readLine()) {
      String[] words = line.split(" ");
      System.out.println(worker.run(words[0], words[1], Integer.parseInt(words[2])));
    }
  }
}
