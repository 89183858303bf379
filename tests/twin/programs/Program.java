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
import java.util.concurrent.locks.LockSupport;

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

  interface Adapter {
    /** The severity is D, I, E or F. */
    void log(char severity, String text);

    void close();
  }

  private final List<String> lines = Files.readAllLines(Path.of("lines"));
  private final FileOutputStream journal = new FileOutputStream("journal", true);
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

  private void note(String entry) {
    try {
      journal.write((entry + "\n").getBytes());
    } catch (IOException failure) {
      throw new UncheckedIOException(failure);
    }
  }

  private void log(String source, int number) {
    String line = lines.get(number % lines.size());
    String identity = planned("ROLE") + "." + source + " " + number;
    char severity = source.equals("fatal") ? 'F' : line.charAt(0);
    adapter.log(severity, "@@" + identity + " " + line.substring(2) + " @@");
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
    Program program = new Program();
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
    Program program = new Program();
    if (HAS_HOOK) {
      Runtime.getRuntime().addShutdownHook(new Thread(() -> program.logMany("second_handler", ROUND_LINES)));
    }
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
    program.note("ending " + System.currentTimeMillis());
    program.endAs(planned("END"));
  }
}
