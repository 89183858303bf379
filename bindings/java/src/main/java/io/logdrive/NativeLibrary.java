package io.logdrive;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.net.URL;
import java.net.URLConnection;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.zip.CRC32;
import java.util.zip.CheckedInputStream;

/**
 * Finds and loads {@code liblogdrive_jni.so}, once per class loader, and never throws.
 *
 * <ol>
 *   <li>The file that the property {@code logdrive.library.path} names; then nothing else is tried.
 *   <li>{@code java.library.path}.
 *   <li>The library in the jar, copied to a fresh private directory below
 *       {@code logdrive.library.dir}, or else below {@code java.io.tmpdir}, {@code /dev/shm} or
 *       {@code /var/tmp}, whichever lets code be mapped first. The copy is deleted once it is
 *       loaded; its own name lets each class loader load one.
 *   <li>Unless {@code logdrive.library.dir} is set, a copy in a {@link MemoryFile}.
 * </ol>
 *
 * <p>Each class loader has its own clients.
 */
@SuppressWarnings("restricted")
final class NativeLibrary {
  static final String PATH_PROPERTY = "logdrive.library.path";
  static final String DIR_PROPERTY = "logdrive.library.dir";

  private static final String NAME = "logdrive_jni";
  private static final String FILE = "lib" + NAME + ".so";
  private static final String VERSION_RESOURCE = "/META-INF/logdrive/version";
  /** Prefix of the system property through which class loaders share the paths of their copies. */
  private static final String COPIES_PROPERTY = "logdrive.library.copies.";

  private static final int COPIES_MAX = 32;

  /** Why there is no library; null where there is one. */
  private static final String FAILURE = load();

  private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

  private NativeLibrary() {}

  /** Why the library could not be loaded; null where it was. */
  static String failure() {
    return FAILURE;
  }

  private static String load() {
    // The class loader may read resources through interruptible channels.
    boolean wasInterrupted = Thread.interrupted();
    String failure;
    try {
      failure = find();
      if (failure == null) {
        failure = versionMismatch();
      }
    } catch (Throwable cause) { // an UnsatisfiedLinkError is an Error, and nothing may reach the application
      failure = cause.toString();
    } finally {
      if (wasInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
    return failure;
  }

  /** Says once why records go to standard error. */
  static void warnOfFallback() {
    if (!HAS_WARNED.getAndSet(true)) {
      System.err.println(
          isForPlatform()
              ? "logdrive: cannot load the native library; writing records to standard error: " + FAILURE
              : "logdrive: no native library for " + system() + "; writing records to standard error");
    }
  }

  /**
   * Whether there is a library for this operating system at all; elsewhere applications are only
   * developed.
   */
  static boolean isForPlatform() {
    return system().equalsIgnoreCase("linux");
  }

  private static String system() {
    return System.getProperty("os.name");
  }

  private static String find() throws IOException {
    String path = System.getProperty(PATH_PROPERTY);
    if (path != null) {
      Path file = Paths.get(path).toAbsolutePath();
      try {
        System.load(file.toString());
        return null;
      } catch (UnsatisfiedLinkError refused) {
        // The JVM gives a file to only one class loader, so the others need a copy.
        return extract(file.toUri().toURL()) == null ? null : refused.toString();
      }
    }

    try {
      System.loadLibrary(NAME);
      return null;
    } catch (UnsatisfiedLinkError notInstalled) {
      String resource = resource();
      URL bundled = NativeLibrary.class.getResource(resource);
      return bundled == null ? "the jar has no " + resource + "; set -D" + PATH_PROPERTY : extract(bundled);
    }
  }

  private static String resource() throws IOException {
    return "/META-INF/native/" + platform() + "/" + FILE;
  }

  /** Writes the library in the jar to a directory, and returns the file. */
  static Path copyTo(Path dir) throws IOException {
    URL bundled = NativeLibrary.class.getResource(resource());
    if (bundled == null) {
      throw new IOException("the jar has no " + resource());
    }

    Path file = Files.createDirectories(dir).resolve(FILE);
    // A running process may have mapped an earlier file, which therefore must not change.
    Files.deleteIfExists(file);
    write(bundled, file);
    return file;
  }

  private static void write(URL source, Path file) throws IOException {
    try (InputStream library = openUncached(source);
        OutputStream copy = Files.newOutputStream(file)) {
      library.transferTo(copy);
    }
  }

  private static String extract(URL source) {
    List<String> reasons = new ArrayList<>();
    String linkerError = null;
    for (Path dir : directories()) {
      try (InputStream library = openUncached(source)) {
        loadCopy(library, dir);
        return null;
      } catch (IOException unwritable) {
        reasons.add(dir + ": " + unwritable);
      } catch (UnsatisfiedLinkError refused) {
        // Later directories are still tried: a security policy may forbid only this one.
        if (isNoexec(dir)) {
          reasons.add(dir + " is mounted noexec: " + refused);
        } else if (linkerError == null) {
          linkerError = refused.getMessage();
        }
      }
    }

    if (linkerError != null) {
      return "the dynamic linker refused " + source + ": " + linkerError;
    }

    if (System.getProperty(DIR_PROPERTY) == null) {
      try {
        Path file = MemoryFile.create(FILE);
        write(source, file);
        System.load(file.toString());
        return null;
      } catch (IOException | UnsatisfiedLinkError refused) {
        reasons.add("a file in memory: " + refused);
      }
    }

    return "no directory is writable and allows code; run 'java -jar logdrive.jar extract /usr/lib' when you build the"
        + " image, or set -D" + DIR_PROPERTY + ": " + reasons;
  }

  private static boolean isNoexec(Path dir) {
    try {
      Path probe = Files.createTempFile(dir, "logdrive-", null);
      try {
        return !Files.isExecutable(Files.setPosixFilePermissions(probe, PosixFilePermissions.fromString("rwx------")));
      } finally {
        Files.delete(probe);
      }
    } catch (IOException unknown) {
      return false;
    }
  }

  /** A cached connection would keep the jar open after the application is undeployed. */
  private static InputStream openUncached(URL source) throws IOException {
    URLConnection connection = source.openConnection();
    connection.setUseCaches(false);
    return connection.getInputStream();
  }

  private static List<Path> directories() {
    String configured = System.getProperty(DIR_PROPERTY);
    if (configured != null) {
      return Collections.singletonList(Paths.get(configured));
    }
    List<Path> dirs = new ArrayList<>();
    for (String dir : new String[] {System.getProperty("java.io.tmpdir"), "/dev/shm", "/var/tmp"}) {
      dirs.add(Paths.get(dir));
    }
    return dirs;
  }

  /**
   * The directory is fresh and only ours (0700), so that nobody can put another file in the place
   * of the copy.
   */
  private static void loadCopy(InputStream library, Path dir) throws IOException {
    Path own = Files.createTempDirectory(Files.createDirectories(dir), "logdrive-");
    Path copy = own.resolve(own.getFileName() + ".so");
    try {
      CRC32 checksum = new CRC32();
      Files.copy(new CheckedInputStream(library, checksum), copy);

      String property = COPIES_PROPERTY + Files.size(copy) + "." + checksum.getValue();
      List<String> copies = new ArrayList<>(Arrays.asList(System.getProperty(property, "").split(File.pathSeparator)));
      copies.remove("");
      for (String earlier : copies) {
        if (reuse(Paths.get(earlier), copy)) {
          return;
        }
      }

      System.load(copy.toAbsolutePath().toString());
      copies.add(0, copy.toAbsolutePath().toString());
      List<String> latest = copies.subList(0, Math.min(copies.size(), COPIES_MAX));
      System.setProperty(property, String.join(File.pathSeparator, latest));
    } finally {
      // The mapping keeps the file's bytes.
      Files.deleteIfExists(copy);
      Files.deleteIfExists(own);
    }
  }

  /**
   * Takes over the copy of a class loader that has been collected. The library is never unmapped,
   * and the dynamic linker finds it again by its path, so a redeploy does not map another one.
   */
  private static boolean reuse(Path earlier, Path contents) {
    try {
      Files.createDirectory(earlier.getParent(), PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString("rwx------")));
      try {
        System.load(Files.createLink(earlier, contents).toString());
        return true;
      } finally {
        Files.deleteIfExists(earlier);
        Files.delete(earlier.getParent());
      }
    } catch (IOException | UnsatisfiedLinkError stillInUse) {
      return false;
    }
  }

  /**
   * The name of the folder in the jar. A library for another libc can crash the JVM, so musl is
   * looked for.
   */
  private static String platform() throws IOException {
    String system = system().toLowerCase(Locale.ROOT);
    String processor = System.getProperty("os.arch");
    boolean isIntel = processor.equals("amd64") || processor.equals("x86_64");
    return system + (isMusl() ? "-musl-" : "-") + (isIntel ? "x86_64" : processor);
  }

  private static boolean isMusl() throws IOException {
    Path maps = Path.of("/proc/self/maps");
    return Files.exists(maps) && Files.readString(maps, StandardCharsets.ISO_8859_1).contains("ld-musl");
  }

  /** An older library on the path would misread what these classes pass. */
  private static String versionMismatch() throws IOException {
    String library = new String(Native.version(), StandardCharsets.UTF_8);
    // Throws here, and not in a log call, if a build of the same version lacks this method.
    Native.registerCaption(null, null, null);
    String classes = version();
    return library.equals(classes)
        ? null
        : "the library has version " + library + ", the jar " + classes + ": " + FILE + " is of another release";
  }

  /** The version of the jar. */
  static String version() throws IOException {
    try (InputStream resource = NativeLibrary.class.getResourceAsStream(VERSION_RESOURCE)) {
      if (resource == null) {
        throw new IOException("the jar has no " + VERSION_RESOURCE);
      }
      return new BufferedReader(new InputStreamReader(resource, StandardCharsets.UTF_8)).readLine();
    }
  }
}
