package io.logdrive;

import java.io.BufferedReader;
import java.io.Closeable;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * An empty file that belongs to no mount, so that {@code noexec} does not apply to it.
 *
 * <p>Java 21 can create one. Java 17 can only if it was started with its incubating foreign function
 * API, so a child JVM creates the file there, and keeps it open until {@link #close}.
 */
final class MemoryFile implements Closeable {
  private static final long CHILD_START_SECONDS_MAX = 30;
  private static final long POLL_MILLIS = 10;
  /** They would start the application's agents in the child. */
  private static final List<String> OPTION_VARIABLES = Arrays.asList("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS");

  final Path path;

  /** Null if this process has created the file. */
  private final Process child;

  private MemoryFile(Path path, Process child) {
    this.path = path;
    this.child = child;
  }

  /** On Java 17, one of the {@code directories} must be writable, for the class that the child runs. */
  static MemoryFile create(List<Path> directories) throws IOException {
    if (!"17".equals(System.getProperty("java.specification.version"))) {
      // It stays open: the dynamic linker would mistake a later library with the same path for this one.
      return new MemoryFile(Paths.get(Memfd.create()), null);
    }

    for (Path dir : directories) {
      if (Files.isWritable(dir)) {
        return createInChild(Files.createTempDirectory(dir, "logdrive-"));
      }
    }
    throw new IOException("no directory is writable");
  }

  /** Deletes {@code classPath}, which is an empty directory. */
  private static MemoryFile createInChild(Path classPath) throws IOException {
    String resource = Memfd.class.getName().replace('.', '/') + ".class";
    Path file = classPath.resolve(resource);
    try {
      Files.createDirectories(file.getParent());
      try (InputStream bytecode = Memfd.class.getResourceAsStream("/" + resource);
          OutputStream copy = new FileOutputStream(file.toFile())) {
        NativeLibrary.transfer(bytecode, copy);
      }

      Process child = start(classPath);
      try {
        return new MemoryFile(Paths.get(firstLine(child)), child);
      } catch (IOException | RuntimeException failed) {
        child.destroyForcibly();
        throw failed;
      }
    } finally {
      for (Path made = file; made.startsWith(classPath); made = made.getParent()) {
        Files.deleteIfExists(made);
      }
    }
  }

  private static Process start(Path classPath) throws IOException {
    ProcessBuilder builder =
        new ProcessBuilder(
            Paths.get(System.getProperty("java.home"), "bin", "java").toString(),
            "-Xmx16m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-XX:-UsePerfData",
            "-Xlog:disable",
            "--add-modules=jdk.incubator.foreign",
            "--enable-native-access=ALL-UNNAMED",
            "--class-path=" + classPath,
            Memfd.class.getName());
    builder.environment().keySet().removeAll(OPTION_VARIABLES);
    return builder.start();
  }

  private static String firstLine(Process child) throws IOException {
    long start = System.nanoTime();
    try {
      while (child.getInputStream().available() == 0 && !child.waitFor(POLL_MILLIS, TimeUnit.MILLISECONDS)) {
        if (System.nanoTime() - start > TimeUnit.SECONDS.toNanos(CHILD_START_SECONDS_MAX)) {
          throw new IOException("a child JVM did not start in " + CHILD_START_SECONDS_MAX + " s");
        }
      }
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
      throw new IOException("interrupted while a child JVM started", interrupted);
    }

    String line = new BufferedReader(new InputStreamReader(child.getInputStream(), StandardCharsets.UTF_8)).readLine();
    if (line == null || !line.startsWith("/proc/")) {
      throw new IOException("a child JVM could not call memfd_create; it needs the module jdk.incubator.foreign");
    }
    return line;
  }

  /** A library that was loaded from the file stays mapped. */
  @Override
  public void close() {
    if (child != null) {
      child.destroyForcibly();
    }
  }
}
