package io.logdrive.support;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * A {@code logdrive receive} process with a directory of its own, which also holds the clients'
 * files.
 */
public final class Receiver implements AutoCloseable {
  private static final String TOOL = System.getProperty("logdrive.binary");
  private static final Pattern RECORDS = Pattern.compile("\"records\":(\\d+)");
  private static final Pattern REPEATED_ORIGIN =
      Pattern.compile("(\"host\":(\"[^\"]*\"),\"name\":(\"[^\"]*\").*?),?\"service\\.name\":\\3,\"host\\.name\":\\2", Pattern.DOTALL);

  private final Path dir;
  private Process process;
  private String address = ownLoopbackHost() + ":0";

  public Receiver() throws IOException {
    dir = Files.createTempDirectory("logdrive-test-");
    start();
  }

  /**
   * A loopback address that no other JVM of the tests uses. On a shared one, another JVM's receiver
   * could take the port of a killed receiver, get its records, and prevent its restart.
   */
  private static String ownLoopbackHost() {
    // A process ID has at most 22 bits. The offset avoids 127.0.*, where local services listen.
    long pid = ProcessHandle.current().pid();
    long high = 1 + (pid >> 16);
    long middle = (pid >> 8) & 0xff;
    long low = pid & 0xff;

    return "127." + high + "." + middle + "." + low;
  }

  private void start() throws IOException {
    process =
        new ProcessBuilder(TOOL, "receive", "--listen", address, "--dir", dir.resolve("in").toString())
            .redirectError(ProcessBuilder.Redirect.DISCARD)
            .start();
    String line = process.inputReader().readLine();
    assertTrue(line != null && line.startsWith("listening on "), "the receiver said " + line);
    address = line.substring("listening on ".length());
  }

  /**
   * Killed hard, so that answers under way are lost, and started again on the same port and
   * directory.
   */
  public void restart() throws IOException, InterruptedException {
    kill();
    start();
  }

  /** Starts an outage. */
  public void kill() throws InterruptedException {
    process.destroyForcibly();
    assertTrue(process.waitFor(Program.PATIENCE_SECONDS, TimeUnit.SECONDS));
  }

  /** Starts a stall: connections are accepted, but nothing is answered. */
  public void pause() throws IOException {
    Program.output(List.of("sh", "-c", "kill -STOP " + process.pid()));
    // The other threads keep running until one has taken the signal.
    Program.await("the receiver's stop", this::isStopped);
  }

  private boolean isStopped() {
    try (Stream<Path> threads = Files.list(Path.of("/proc", Long.toString(process.pid()), "task"))) {
      for (Path thread : threads.toList()) {
        if (!Files.readString(thread.resolve("status")).contains("State:\tT")) {
          return false;
        }
      }
      return true;
    } catch (IOException threadHasEnded) {
      return false;
    }
  }

  public void resume() throws IOException {
    Program.output(List.of("sh", "-c", "kill -CONT " + process.pid()));
  }

  public void awaitRecords(int count) {
    Program.await(
        count + " records",
        () -> {
          try {
            return json().size() >= count;
          } catch (IOException failed) {
            throw new UncheckedIOException(failed);
          }
        });
  }

  /** On a busy machine, stopping an appender leaves its backlog to a background thread. */
  public static void awaitClosers() {
    Program.await("clients are closed", () -> !mayHaveCloser());
  }

  private static boolean mayHaveCloser() {
    Path self = Path.of("/proc/thread-self");
    for (File task : new File("/proc/self/task").listFiles()) {
      try {
        // A new thread has its creator's name until it has run, and does not sleep before that.
        boolean sleeps = Files.readString(task.toPath().resolve("status")).contains("State:\tS");
        String name = nameOf(task.toPath());
        boolean isOther = !Files.readSymbolicLink(self).endsWith(task.getName());
        boolean mayBeNew = isOther && !sleeps && name.equals(nameOf(self));
        if (mayBeNew || name.equals("logdrive-close")) {
          return true;
        }
      } catch (IOException ended) {
        // The thread has ended since the listing.
      }
    }
    return false;
  }

  private static String nameOf(Path task) throws IOException {
    return Files.readString(task.resolve("comm")).strip();
  }

  /** Apart from other tests' slots. */
  public String url() {
    return "receivers://" + address + "/java-tests?close.deadline=30s&ring.dir=" + dir + "/ring&spool.dir=" + dir + "/spool";
  }

  public String address() {
    return address;
  }

  public Path dir() {
    return dir;
  }

  /**
   * Nothing is damaged or missing (the tool fails else); how many records there are, duplicates
   * included.
   */
  public long verified(String... arguments) throws IOException {
    awaitClosers();
    List<String> command = new ArrayList<>(List.of(TOOL, "verify", "--json", dir.resolve("in").toString()));
    command.addAll(List.of(arguments));
    String json = Program.run(command).output();
    assertTrue(json.matches("(?s).*\"verdict\":\"(complete|lost|unknown)\".*"), json);
    Matcher records = RECORDS.matcher(json);
    assertTrue(records.find(), json);
    return Long.parseLong(records.group(1));
  }

  /** Delivers the records of dead processes with the command. */
  public void drain(String url) throws IOException {
    Program.output(List.of(TOOL, "drain", dir.resolve("spool").toString(), "--to", url));
  }

  /** The texts of all records, each once. */
  public List<String> texts() throws IOException {
    return lines("text");
  }

  /**
   * All records as JSON, each once, without reports of refused calls. The origin is left out of the
   * attributes where it repeats the members "host" and "name".
   */
  public List<String> json() throws IOException {
    return lines("json").stream()
        .filter(line -> !line.contains("\"logdrive.refused\""))
        .map(line -> REPEATED_ORIGIN.matcher(line).replaceFirst("$1"))
        .toList();
  }

  /** The JSON of the one record with this in it. */
  public String record(String part) throws IOException {
    List<String> found = json().stream().filter(line -> line.contains(part)).toList();
    assertTrue(found.size() == 1, () -> part + " is in " + found);
    return found.get(0);
  }

  private List<String> lines(String format) throws IOException {
    awaitClosers();
    return Program.output(List.of(TOOL, "cat", "--format", format, dir.resolve("in").toString())).lines().toList();
  }

  @Override
  public void close() throws IOException {
    process.destroyForcibly();
    try (Stream<Path> files = Files.walk(dir)) {
      for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
        Files.deleteIfExists(file);
      }
    }
  }
}
