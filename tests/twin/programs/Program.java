import java.io.File;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import sun.misc.Signal;

/** Executes a plan (see ../plan.py) with Logback, Log4j or java.util.logging. */
public final class Program {
  private static final int ROUND_LINES = 5;
  /** Null in the twin. */
  static final String URL = planned("URL");

  static final String OVERRIDE = planned("OVERRIDE");
  /** An override that formats the record also hides what it does not print. */
  static final String DETAIL = OVERRIDE.equals("formatter") ? "hunter2" : "harmless";
  /** The frameworks' own hooks would race with the application's. */
  static final boolean HAS_HOOK = planned("LATE").contains("second_handler");

  static final String ARGUMENT = planned("ARGUMENT");
  static final String FILTER = planned("FILTER");
  static final String SECOND = planned("SECOND");
  static final String LEVEL = planned("LEVEL");

  private static final int SIGNAL_DELIVERIES = 2;
  private static final int HANDLER_EXIT_STATUS = 4;
  private static final Signal SIGTERM = new Signal("TERM");
  private static final Semaphore HANDLED = new Semaphore(0);
  private static final AtomicInteger HANDLER_CALLS = new AtomicInteger();
  private static final AtomicInteger FILTER_CALLS = new AtomicInteger();
  /** The line that this thread is logging. */
  private static final ThreadLocal<String> IDENTITY = ThreadLocal.withInitial(() -> "no.line 0");

  private static final FileOutputStream JOURNAL = openJournal();
  private static Program program;

  interface Adapter {
    /** The severity is D, I, E or F. */
    void log(char severity, Text text);

    /** The level is debug, info, warn or error. */
    void setLevel(String level);

    void close();
  }

  /** A line's text. `toString` counts its calls. */
  static final class Text {
    final String plain;
    private final String identity;

    private Text(String identity, String plain) {
      this.identity = identity;
      this.plain = plain;
    }

    @Override
    public String toString() {
      note("call argument " + identity);
      return plain;
    }
  }

  private final List<String> lines = Files.readAllLines(Path.of("lines"));
  private final Adapter adapter;

  private Program() throws IOException {
    adapter =
        switch (planned("FRAMEWORK")) {
          case "logback" -> new LogbackAdapter();
          case "log4j" -> new Log4jAdapter();
          default -> new JulAdapter();
        };
  }

  private static String planned(String name) {
    return System.getenv("TWIN_" + name);
  }

  private static FileOutputStream openJournal() {
    try {
      return new FileOutputStream("journal", true);
    } catch (IOException failure) {
      throw new UncheckedIOException(failure);
    }
  }

  private static void note(String entry) {
    try {
      JOURNAL.write((entry + "\n").getBytes());
    } catch (IOException failure) {
      throw new UncheckedIOException(failure);
    }
  }

  private static void noteEnding() {
    note("ending " + System.currentTimeMillis());
  }

  static void countFilterCall() {
    note("call filter " + IDENTITY.get());
  }

  /** Counts the call, and returns whether the planned filter passes it. */
  static boolean passesFilter() {
    countFilterCall();
    return !FILTER.equals("stateful") || FILTER_CALLS.incrementAndGet() % 3 != 0;
  }

  private void log(String source, int number) {
    String line = lines.get(number % lines.size());
    String identity = planned("ROLE") + "." + source + " " + number;
    char severity = source.equals("fatal") ? 'F' : line.charAt(0);
    IDENTITY.set(identity);
    adapter.log(severity, new Text(identity, "@@" + identity + " " + line.substring(2) + " @@"));
    IDENTITY.remove();
    note(identity);
  }

  private void logMany(String source, int count) {
    for (int number = 0; number < count; number++) {
      log(source, number);
    }
  }

  private void logForever(String source, CountDownLatch busy) {
    logMany(source, ROUND_LINES);
    busy.countDown();
    for (int number = ROUND_LINES; ; number++) {
      log(source, number);
      LockSupport.parkNanos(Long.parseLong(planned("PAUSE_MS")) * 1_000_000);
    }
  }

  /** What a web application does between its deployment and its undeployment. */
  public static void runAsPlugin() throws IOException {
    program = new Program();
    program.logMany("unloaded", Integer.parseInt(planned("COUNT")));
    program.adapter.close();
  }

  private static void loadAndUnload() throws Exception {
    List<URL> path = new ArrayList<>();
    for (String entry : System.getProperty("java.class.path").split(":")) {
      path.add(new File(entry).toURI().toURL());
    }
    Thread thread = Thread.currentThread();
    try (var loader = new URLClassLoader(path.toArray(new URL[0]), ClassLoader.getPlatformClassLoader())) {
      thread.setContextClassLoader(loader);
      loader.loadClass("Program").getMethod("runAsPlugin").invoke(null);
    }
    thread.setContextClassLoader(Program.class.getClassLoader());
  }

  private void takeSteps() throws IOException {
    String[] levels = planned("STEPS").isEmpty() ? new String[0] : planned("STEPS").split(",");
    for (int index = 0; index < levels.length; index++) {
      if (!levels[index].equals("keep")) {
        adapter.setLevel(levels[index]);
      }
      note("waiting " + index);
      System.in.read();
      logMany("step" + index, ROUND_LINES);
    }
  }

  private static void installSignalAction(String moment) {
    if (!planned(moment).equals("none")) {
      Signal.handle(SIGTERM, signal -> handleSignal(moment));
    }
  }

  private static void handleSignal(String moment) {
    int calls = HANDLER_CALLS.incrementAndGet();
    note("call handler_" + moment + " host.signal " + calls);
    program.log("handler", calls * ROUND_LINES);
    if (planned(moment).equals("exit")) {
      System.exit(HANDLER_EXIT_STATUS);
    }
    HANDLED.release();
  }

  private void causeSignals() throws InterruptedException {
    for (int delivery = 0; delivery < SIGNAL_DELIVERIES; delivery++) {
      noteEnding();
      Signal.raise(SIGTERM);
      HANDLED.acquire();
      logMany("survivor" + delivery, ROUND_LINES);
    }
  }

  private void endAs(String end) throws Exception {
    switch (end) {
      case "exit" -> System.exit(3);
      case "exception" -> throw new IllegalStateException("uncaught");
      case "abort" -> Runtime.getRuntime().halt(134);
      case "fatal" -> {
        log("fatal", ROUND_LINES - 1);
        Runtime.getRuntime().halt(134);
      }
      case "sigterm" -> {
        new ProcessBuilder("/bin/sh", "-c", "kill -TERM " + ProcessHandle.current().pid()).start();
        Thread.currentThread().join();
      }
      default -> {}
    }
  }

  public static void main(String[] arguments) throws Exception {
    if (planned("END").equals("unload")) {
      loadAndUnload();
      System.gc();
    }
    installSignalAction("BEFORE");
    program = new Program();
    installSignalAction("AFTER");
    if (HAS_HOOK) {
      Runtime.getRuntime().addShutdownHook(new Thread(() -> program.logMany("second_handler", ROUND_LINES)));
    }
    program.takeSteps();
    int threads = Integer.parseInt(planned("THREADS"));
    CountDownLatch busy = new CountDownLatch(threads);
    for (int index = 0; index < threads; index++) {
      String source = "thread" + index;
      Thread thread = new Thread(() -> program.logForever(source, busy));
      thread.setDaemon(true);
      thread.start();
    }
    program.logMany("main", Integer.parseInt(planned("COUNT")));
    busy.await();
    if (!planned("SIGNAL").equals("0")) {
      program.causeSignals();
    }
    noteEnding();
    program.endAs(planned("END"));
  }
}
