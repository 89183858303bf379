package io.logdrive.internal;

import java.util.Map;
import java.util.regex.Pattern;

/** Judges a client's destinations where the native library is missing. Not API. */
public final class Destinations {
  private static final Pattern CONSOLE_OR_MEMORY = Pattern.compile("(stdout|stderr|memory)://.*");
  private static final Pattern FURTHER_IN_URL = Pattern.compile("[?&]destination\\.");

  private Destinations() {}

  /** Returns whether the URL, the options or the environment name a file or a server. The URL may be null. */
  public static boolean needLibrary(String given, Map<String, String> options) {
    String url = options.getOrDefault("url", given == null ? Environment.variable("LOGDRIVE_URL") : given);
    return !CONSOLE_OR_MEMORY.matcher(url).matches()
        || FURTHER_IN_URL.matcher(url).find()
        || options.keySet().stream().anyMatch(name -> name.startsWith("destination."))
        || System.getenv().keySet().stream().anyMatch(name -> name.startsWith("LOGDRIVE_DESTINATION_"));
  }
}
