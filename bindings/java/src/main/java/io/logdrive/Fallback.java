package io.logdrive;

import io.logdrive.internal.Environment;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Handles records without the native library: prints them, or keeps them for {@code memory://}. It runs no detector. */
final class Fallback {
  /** Bypasses {@code System.err}, which some applications redirect to their loggers. */
  private static final PrintStream OUT = new PrintStream(new FileOutputStream(FileDescriptor.err), true);

  private static final Pattern REDACT = Pattern.compile("[?&]redact=([^&]*)");
  private static final Pattern MEMORY = Pattern.compile("memory:///?([^?]*).*");
  /** Further records are printed. */
  private static final int RECORDS_MAX = 100_000;

  private final List<LoggedRecord> records = new ArrayList<>();
  /** Null unless the URL is {@code memory://}. */
  private final String memoryTopic;
  /** Null unless {@code redact} is set. */
  private final Pattern secrets;

  /** {@code UNAVAILABLE} after a load failure; {@code OK} on a platform that has no library. */
  private final Code code;

  private long unavailable;
  private long invalid;
  /** The refusals up to the last successful checked flush. */
  private long reported;

  Fallback(Map<String, String> options, Code code) {
    this.code = code;
    String url = options.getOrDefault("url", Environment.variable("LOGDRIVE_URL"));
    Matcher memory = MEMORY.matcher(url);
    if (memory.matches()) {
      memoryTopic = memory.group(1).isEmpty() ? "tests" : memory.group(1);
    } else {
      memoryTopic = null;
    }

    Matcher redact = REDACT.matcher(url);
    String inherited = redact.find() ? redact.group(1) : Environment.variable("LOGDRIVE_REDACT");
    String names =
        Arrays.stream(options.getOrDefault("redact", inherited).split(",|%2[cC]"))
            .map(name -> name.substring(name.lastIndexOf('.') + 1).trim())
            .filter(name -> !name.isEmpty())
            .map(Pattern::quote)
            .collect(Collectors.joining("|"));
    secrets = names.isEmpty() ? null : Pattern.compile("(?is)(" + names + ").*");
  }

  synchronized void log(LoggedRecord record) {
    if (code == Code.UNAVAILABLE) {
      unavailable++;
    }

    Map<String, String> attributes = new LinkedHashMap<>(record.attributes());
    attributes.replaceAll((name, value) -> isRedacted(name) ? Redaction.TEXT : redact(value));
    String text = redact(record.text());

    if (memoryTopic != null && records.size() < RECORDS_MAX) {
      String topic = record.topic() == null ? memoryTopic : record.topic();
      records.add(new LoggedRecord(record.severity(), topic, record.key(), text, attributes));
      return;
    }

    attributes.remove("event.time_ns");
    String trace = attributes.remove("exception.stacktrace");

    StringBuilder line = new StringBuilder().append(Instant.now().truncatedTo(ChronoUnit.MILLIS));
    line.append(' ').append(record.severity()).append(' ').append(text);
    attributes.forEach((name, value) -> line.append(' ').append(name).append('=').append(value));
    if (trace != null) {
      line.append(System.lineSeparator()).append(trace.trim());
    }
    OUT.println(line);
  }

  synchronized void countInvalid() {
    invalid++;
  }

  synchronized FlushResult flushChecked() {
    long refused = unavailable + invalid - reported;
    if (code == Code.OK) {
      reported += refused;
    }
    return new FlushResult(code, 0, refused);
  }

  synchronized Stats stats() {
    String lines = "\nrefused " + (unavailable + invalid);
    lines += "\nrefused.unavailable " + unavailable + "\nrefused.invalid " + invalid;
    return new Stats(lines.getBytes(StandardCharsets.UTF_8));
  }

  synchronized List<LoggedRecord> takeRecords() {
    List<LoggedRecord> taken = new ArrayList<>(records);
    records.clear();
    return taken;
  }

  boolean redacts() {
    return secrets != null;
  }

  boolean isRedacted(String name) {
    return !redact(name).equals(name);
  }

  /** Coarser than the core: hides everything after the first redacted name. */
  private String redact(String text) {
    return secrets == null ? text : secrets.matcher(text).replaceFirst("$1 " + Redaction.TEXT);
  }
}
