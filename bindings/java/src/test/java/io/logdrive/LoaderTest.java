package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import java.io.IOException;
import java.io.InputStream;
import java.lang.ref.WeakReference;
import java.net.URISyntaxException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.channels.Channels;
import java.nio.channels.FileChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** How the library is found, and what happens where it is not. */
class LoaderTest {
  private Receiver receiver;
  private Path dir;

  @BeforeEach
  void open() throws Exception {
    receiver = new Receiver();
    dir = Files.createDirectory(receiver.dir().resolve("loader"));
  }

  @AfterEach
  void close() throws Exception {
    receiver.close();
  }

  @Test
  void theLibraryOfTheJarIsCopiedLoadedAndDeleted() throws Exception {
    assertLogs(say("-Dlogdrive.library.dir=" + dir.resolve("made/for/it")));
    try (Stream<Path> left = Files.list(dir.resolve("made/for/it"))) {
      assertEquals(List.of(), left.toList());
    }
  }

  @Test
  void anInterruptedThreadLoadsTheLibraryAndStaysInterrupted() throws Exception {
    URL path = Native.class.getProtectionDomain().getCodeSource().getLocation();
    // Reads through an interruptible channel.
    ClassLoader own =
        new URLClassLoader(new URL[] {path}, ClassLoader.getPlatformClassLoader()) {
          @Override
          public InputStream getResourceAsStream(String name) {
            try {
              return Channels.newInputStream(FileChannel.open(Path.of(getResource(name).toURI())));
            } catch (IOException | URISyntaxException unreadable) {
              throw new AssertionError(unreadable);
            }
          }
        };
    Thread.currentThread().interrupt();
    try (AutoCloseable client = open(own)) {
      assertEquals("OK", log(client, "interrupted"));
    } finally {
      assertTrue(Thread.interrupted(), "the interrupt was lost");
    }
    assertEquals(List.of("interrupted"), receiver.texts());
  }

  @Test
  void withoutTheLibraryRecordsCountAsRefused() throws Exception {
    String failed = losses("-Dlogdrive.library.path=" + dir.resolve("absent.so"));
    assertTrue(failed.contains("first UNAVAILABLE, dropped 0, refused 4\n"), failed);
    assertTrue(failed.contains("second UNAVAILABLE, dropped 0, refused 4\n"), failed);
    assertTrue(failed.contains("refused 4, unavailable 3, invalid 1\n"), failed);

    // Where the console is the destination, only the invalid record is lost.
    String console = losses("-Dos.name=Mac OS X");
    assertTrue(console.contains("first OK, dropped 0, refused 1\n"), console);
    assertTrue(console.contains("second OK, dropped 0, refused 0\n"), console);
    assertTrue(console.contains("refused 1, unavailable 0, invalid 1\n"), console);
  }

  private String losses(String option) throws IOException {
    return Program.output(Program.java(List.of(option), "losses", "stderr://"));
  }

  @Test
  void withoutTheLibraryAFurtherDestinationIsRefused() throws Exception {
    String url = "stdout://?destination.copy=file://" + dir.resolve("app.log");

    assertRefused(Program.run(Program.java(List.of("-Dlogdrive.library.path=/absent"), "say", url)), "/absent");
  }

  /** Logback runs on after an error, whereas Spring Boot and Dropwizard stop. */
  @Test
  void withoutTheLibraryAnAppenderReportsAnErrorAndPrints() throws Exception {
    List<String> absent = List.of("-Dlogdrive.library.path=/absent");

    String forServer = Program.output(Program.java(absent, "logback", receiver.url()));
    assertTrue(forServer.contains("has error true") && forServer.contains("Z ERROR by Logback"), forServer);

    String forConsole = Program.output(Program.java(absent, "logback", "stdout://"));
    assertTrue(forConsole.contains("has error false"), forConsole);
  }

  /** macOS and Windows, as far as Linux can play them. */
  @Test
  void withoutALibraryForThePlatformRecordsGoToTheConsole() throws Exception {
    for (String system : List.of("Mac OS X", "Windows 11")) {
      Program.Outcome outcome = Program.run(Program.java(List.of("-Dos.name=" + system), "console", receiver.url()));
      assertLogs(outcome);
      String output = outcome.output();
      assertEquals(2, output.split("logdrive: no native library for " + system, -1).length, output);
      for (String line : List.of("INFO said", "WARN slow path=/cart ms=731", "ERROR by Logback logger=shop.Cart thread=main")) {
        assertTrue(output.contains("Z " + line), line + " in " + output);
      }
      assertTrue(output.contains("\njava.lang.IllegalStateException: on purpose\n"), output);
      assertTrue(output.contains("appender started true"), output);
    }
  }

  @Test
  void aPathIsTakenAsItIsAndNothingElseIsTried() throws Exception {
    assertLogs(say("-Dlogdrive.library.path=" + library()));
    assertRefused(say("-Dlogdrive.library.path=" + dir.resolve("absent.so")), "absent.so");
    Path text = Files.writeString(dir.resolve("text.so"), "no library");
    assertRefused(say("-Dlogdrive.library.path=" + text), "text.so");
  }

  @Test
  void aLibraryOfAnotherReleaseIsRefused() throws Exception {
    String bytes = new String(Files.readAllBytes(library()), StandardCharsets.ISO_8859_1);
    Path other = dir.resolve("other.so");
    Files.write(other, bytes.replace(NativeLibrary.version(), "9.9.9").getBytes(StandardCharsets.ISO_8859_1));
    assertRefused(say("-Dlogdrive.library.path=" + other), "the library has version 9.9.9");
  }

  @Test
  void aLibraryForANewerGlibcIsNotBlamedOnTheDirectory() throws Exception {
    String bytes = new String(Files.readAllBytes(library()), StandardCharsets.ISO_8859_1);
    Path newer = dir.resolve("META-INF/native").resolve(library().getParent().getFileName()).resolve("liblogdrive_jni.so");
    Files.createDirectories(newer.getParent());
    Files.write(newer, bytes.replace("GLIBC_2.17", "GLIBC_9.17").getBytes(StandardCharsets.ISO_8859_1));
    // The boot class path is searched first, so this copy stands in for the jar's.
    Program.Outcome outcome = say("-Xbootclasspath/a:" + dir);
    assertRefused(outcome, "GLIBC_9.17");
    assertFalse(outcome.output().contains("no directory"), outcome.output());
  }

  @Test
  void theLibraryPathIsLookedAt() throws Exception {
    Files.copy(library(), dir.resolve("liblogdrive_jni.so"));
    assertLogs(say("-Djava.library.path=" + dir, "-Dlogdrive.library.dir=/proc/nowhere"));
  }

  @Test
  void aDirectoryWithoutCodeIsReportedOnce() throws Exception {
    Path noexec = Files.createDirectory(dir.resolve("noexec"));
    mount(noexec);
    try {
      Program.Outcome outcome = say("-Dlogdrive.library.dir=" + noexec);
      assertRefused(outcome, "is mounted noexec");
      assertEquals(1, outcome.output().split("cannot load the native library", -1).length - 1, outcome.output());
      // Only the usual temporary directory is such: another one is found.
      assertLogs(say("-Djava.io.tmpdir=" + noexec));
    } finally {
      Program.output(List.of("umount", noexec.toString()));
    }
  }

  @Test
  void aReadOnlyContainerLoadsFromMemory() throws Exception {
    assertLogs(sayInReadOnlyContainer());
  }

  @Test
  void aReadOnlyContainerLoadsAnExtractedLibrary() throws Exception {
    Path installed = Files.createTempDirectory(Path.of("target").toAbsolutePath(), "extracted");
    try {
      Program.output(Program.java(Extractor.class, List.of(), "extract", installed.toString()));
      assertLogs(sayInReadOnlyContainer("-Djava.library.path=" + installed, "-Dlogdrive.library.dir=/dev/shm"));
      assertFallsBack(sayInReadOnlyContainer("-Dlogdrive.library.dir=/dev/shm"), "extract /usr/lib");
    } finally {
      Files.deleteIfExists(installed.resolve("liblogdrive_jni.so"));
      Files.delete(installed);
    }
  }

  /** With the temporary directories of {@code docker run --read-only --tmpfs /tmp}. */
  private static Program.Outcome sayInReadOnlyContainer(String... options) throws IOException {
    // A bind mount, because the classes may be below /var/tmp.
    String mounts =
        "mount -t tmpfs -o noexec none /dev/shm && mount --rbind /var/tmp /var/tmp"
            + " && mount -o remount,bind,ro /var/tmp && exec \"$@\"";
    List<String> command = new ArrayList<>(List.of("unshare", "--map-root-user", "--mount", "sh", "-c", mounts, "sh"));
    List<String> all = new ArrayList<>(List.of(options));
    all.add("-Djava.io.tmpdir=/dev/shm");
    command.addAll(Program.java(all, "say", "stdout://"));
    return Program.run(command);
  }

  @Test
  void aDirectoryThatCannotBeWrittenIsReported() throws Exception {
    assertRefused(say("-Dlogdrive.library.dir=/proc/nowhere"), "/proc/nowhere");
    Path file = Files.writeString(dir.resolve("file"), "");
    assertRefused(say("-Dlogdrive.library.dir=" + file), "file");
    assertLogs(say("-Djava.io.tmpdir=/proc/nowhere"));
  }

  @Test
  void aJvmThatForbidsNativeCodeIsNamed() throws Exception {
    Program.Outcome outcome = say("--enable-native-access=java.base", "--illegal-native-access=deny");
    assertRefused(outcome, "IllegalCallerException");
  }

  /**
   * As two deployments in one server: each has classes, library and client of its own, under one
   * name.
   */
  @Test
  void twoClassLoadersLogSideBySide() throws Exception {
    URL path = Native.class.getProtectionDomain().getCodeSource().getLocation();
    List<AutoCloseable> clients = new ArrayList<>();
    for (int number = 0; number < 3; number++) {
      AutoCloseable client = open(new URLClassLoader(new URL[] {path}, ClassLoader.getPlatformClassLoader()));
      assertEquals("OK", log(client, "loader " + number));
      clients.add(client);
    }
    for (AutoCloseable client : clients) {
      client.close();
    }
    assertEquals(Set.of("loader 0", "loader 1", "loader 2"), Set.copyOf(receiver.texts()));
    assertEquals(3, receiver.verified());
  }

  /**
   * T6: a JVM unloads a library with its class loader, while threads hold thread-locals of ours.
   */
  @Test
  void threadsOutliveTheClassLoaderThatTheyLoggedWith() throws Exception {
    CountDownLatch isUnloaded = new CountDownLatch(1);
    List<WeakReference<ClassLoader>> loaders = Collections.synchronizedList(new ArrayList<>());
    List<Thread> threads = new ArrayList<>();
    for (int number = 0; number < 4; number++) {
      threads.add(
          new Thread(
              () -> {
                try {
                  loaders.add(logAndForget());
                  isUnloaded.await();
                } catch (Exception failed) {
                  throw new AssertionError(failed);
                }
              }));
    }
    threads.forEach(Thread::start);
    Program.await("every thread has logged", () -> loaders.size() == threads.size());
    Program.await(
        "the class loaders are gone",
        () -> {
          System.gc();
          return loaders.stream().allMatch(loader -> loader.get() == null);
        });
    isUnloaded.countDown();
    for (Thread thread : threads) {
      thread.join();
    }
    assertEquals(threads.size(), receiver.verified());
  }

  @Test
  void anExplicitPathServesSeveralClassLoaders() throws Exception {
    URL[] path = {Native.class.getProtectionDomain().getCodeSource().getLocation()};
    System.setProperty(NativeLibrary.PATH_PROPERTY, library().toString());
    try (AutoCloseable first = open(new URLClassLoader(path, ClassLoader.getPlatformClassLoader()));
        AutoCloseable second = open(new URLClassLoader(path, ClassLoader.getPlatformClassLoader()))) {
      assertEquals("OK OK", log(first, "first") + " " + log(second, "second"));
    } finally {
      System.clearProperty(NativeLibrary.PATH_PROPERTY);
    }
  }

  @Test
  void redeploysReleaseTheirArenasAndReuseTheLibrary() throws Exception {
    // The JVM releases a collected loader's library asynchronously, so reuse may take a few rounds.
    for (int round = 0; ; round++) {
      assertTrue(round < 30, "every redeploy maps another copy of the library");
      long copies = mappings(".*/logdrive-\\d+\\.so.*");
      logAndForget();
      assertEquals(0, mappings(".*" + receiver.dir() + ".*"));
      if (mappings(".*/logdrive-\\d+\\.so.*") == copies) {
        return;
      }
      System.gc();
    }
  }

  private static long mappings(String pattern) throws IOException {
    return Files.readAllLines(Path.of("/proc/self/maps")).stream().filter(line -> line.matches(pattern)).count();
  }

  /** Nothing on the stack holds the loader when it returns. */
  private WeakReference<ClassLoader> logAndForget() throws Exception {
    URL path = Native.class.getProtectionDomain().getCodeSource().getLocation();
    ClassLoader own = new URLClassLoader(new URL[] {path}, ClassLoader.getPlatformClassLoader());
    try (AutoCloseable client = open(own)) {
      assertEquals("OK", log(client, "to be forgotten"));
    }
    return new WeakReference<>(own);
  }

  private AutoCloseable open(ClassLoader own) throws ReflectiveOperationException {
    Class<?> logdrive = own.loadClass("io.logdrive.Logdrive");
    assertNotSame(Logdrive.class, logdrive);
    return (AutoCloseable) logdrive.getMethod("open", String.class).invoke(null, receiver.url());
  }

  private static String log(AutoCloseable client, String text) throws ReflectiveOperationException {
    Object logger = client.getClass().getMethod("logger").invoke(client);
    return logger.getClass().getMethod("info", String.class).invoke(logger, text).toString();
  }

  private Program.Outcome say(String... options) throws IOException {
    return Program.run(Program.java(List.of(options), "say", receiver.url()));
  }

  private static void assertLogs(Program.Outcome outcome) {
    assertEquals(0, outcome.status(), outcome.output());
    assertTrue(outcome.output().contains("code OK\n"), outcome.output());
    assertTrue(outcome.output().contains("failure none"), outcome.output());
  }

  private static void assertRefused(Program.Outcome outcome, String reason) {
    String output = outcome.output();
    assertEquals(1, outcome.status(), output);
    assertTrue(output.contains("LogdriveException: cannot load the native library: ") && output.contains(reason), output);
    assertFalse(output.contains("writing records to standard error"), output);
  }

  private static void assertFallsBack(Program.Outcome outcome, String reason) {
    String output = outcome.output();
    assertEquals(0, outcome.status(), output);
    assertTrue(output.contains("logdrive: cannot load the native library"), output);
    assertTrue(output.substring(output.indexOf("failure ")).contains(reason), output);
    for (String what : List.of("code", "stream", "flush", "close")) {
      assertTrue(output.contains(what + " UNAVAILABLE\n"), what + " in " + output);
    }
    assertTrue(output.contains("enabled true\n") && output.contains("Z INFO said"), output);
    assertFalse(output.contains("Exception in thread"), output);
  }

  private static Path library() throws Exception {
    Path classes = Path.of(Native.class.getProtectionDomain().getCodeSource().getLocation().toURI());
    return classes.resolve("META-INF/native/linux-" + System.getProperty("os.arch").replace("amd64", "x86_64"))
        .resolve("liblogdrive_jni.so");
  }

  private static void mount(Path at) throws IOException {
    List<String> command = List.of("mount", "-t", "tmpfs", "-o", "noexec", "tmpfs", at.toString());
    Program.Outcome outcome = Program.run(command);
    assumeTrue(outcome.status() == 0, () -> "no right to mount a file system: " + outcome.output());
  }
}
