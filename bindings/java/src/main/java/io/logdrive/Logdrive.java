package io.logdrive;

import io.logdrive.internal.Destinations;
import io.logdrive.internal.EntryPoint;
import java.nio.charset.StandardCharsets;
import java.time.ZoneId;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.TimeZone;
import java.util.function.ToLongBiFunction;

/**
 * Opens clients: {@code Logdrive.open("receivers://localhost:9092/app-logs?name=shop")}.
 *
 * <p>The native library is extracted to a temporary directory, which {@code -Dlogdrive.library.dir} can choose. With
 * {@code -Xcheck:jni}, ignore the warning about its SIGBUS handler, or set {@code spool.sigbus_guard=false}. On the
 * module path, pass {@code --add-modules io.logdrive} if only a configuration file names the jar. The jar has
 * GraalVM's metadata, but has not been run in a native image.
 */
public final class Logdrive {
  private static final int ERROR_BYTES = 2048;

  private Logdrive() {}

  /**
   * Opens a client. Options in the URL override {@code LOGDRIVE_*} environment variables. The URL
   * {@code memory://} captures records for tests.
   *
   * <p>Does not connect, so it succeeds during an outage. On macOS and Windows, it prints a
   * warning and returns a client that writes to standard error.
   *
   * @throws LogdriveException if the configuration is invalid or a directory is unusable. On Linux, also
   *     with {@code UNAVAILABLE} if a file or a server needs the native library, and that does not load.
   */
  public static Client open(String url) {
    return open(url, Collections.<String, String>emptyMap());
  }

  /** Like {@link #open(String)}, with options that override the URL and the environment. */
  public static Client open(String url, Map<String, String> options) {
    if (url == null || options == null) {
      throw new LogdriveException(Code.INVALID_ARGUMENT, "the URL or the options are null");
    }
    Map<String, String> all = new LinkedHashMap<>();
    all.put("url", url);
    all.putAll(options);
    return fromEnvironment(all);
  }

  /** Opens a client configured by {@code LOGDRIVE_URL} and the other environment variables. */
  public static Client fromEnvironment() {
    return fromEnvironment(Collections.<String, String>emptyMap());
  }

  /** Like {@link #fromEnvironment()}, with options that override the environment. */
  public static Client fromEnvironment(Map<String, String> options) {
    if (NativeLibrary.failure() == null) {
      return new Client(handleOf(options, Native::open));
    }

    // Invalid options are refused without the library too.
    encode(options);
    if (NativeLibrary.isForPlatform() && Destinations.needLibrary(null, options)) {
      throw new LogdriveException(Code.UNAVAILABLE, "cannot load the native library: " + NativeLibrary.failure());
    }
    return withoutLibrary(options);
  }

  /** Returns a client that writes to standard error. */
  static Client withoutLibrary(Map<String, String> options) {
    NativeLibrary.warnOfFallback();
    return new Client(NativeLibrary.isForPlatform() ? NativeLibrary.failure() : null, options);
  }

  /** Calls a native method that takes options and returns a handle, and throws its error. */
  static long handleOf(Map<String, String> options, ToLongBiFunction<byte[], byte[]> open) {
    byte[] error = new byte[ERROR_BYTES];
    long handle = open.applyAsLong(encode(options), error);
    if (handle > 0) {
      return handle;
    }

    int length = 0;
    while (length < error.length && error[length] != 0) {
      length++;
    }
    throw new LogdriveException(Code.of(-handle), new String(error, 0, length, StandardCharsets.UTF_8));
  }

  /**
   * The first two words are the JVM's time zone and its offset, for {@code time_zone=local}. The
   * third tells this program from others, for a client without a {@code name}.
   */
  private static byte[] encode(Map<String, String> options) {
    StringBuilder words = new StringBuilder();
    TimeZone zone = TimeZone.getDefault();
    int offsetSeconds = zone.getOffset(System.currentTimeMillis()) / 1000;
    append(words, ZoneId.SHORT_IDS.getOrDefault(zone.getID(), zone.getID()), Integer.toString(offsetSeconds));
    words.append(EntryPoint.of(System.getProperty("sun.java.command", ""))).append('\0');
    options.forEach((name, value) -> append(words, name, value));
    return words.toString().getBytes(StandardCharsets.UTF_8);
  }

  private static void append(StringBuilder words, String name, String value) {
    for (String word : new String[] {name, value}) {
      if (word == null || word.indexOf('\0') >= 0) {
        String what = "option " + name + " is null, or has a NUL in its name or value";
        throw new LogdriveException(Code.INVALID_ARGUMENT, what.replace('\0', '?'));
      }
      words.append(word).append('\0');
    }
  }
}
