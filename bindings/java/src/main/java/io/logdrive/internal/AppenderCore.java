package io.logdrive.internal;

import io.logdrive.Attributes;
import io.logdrive.Client;
import io.logdrive.Code;
import io.logdrive.DestinationHealth;
import io.logdrive.Lease;
import io.logdrive.Logdrive;
import io.logdrive.Logger;
import io.logdrive.Problem;
import io.logdrive.Severity;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/**
 * An appender's stream on a shared client, and the attributes that all appenders use. Not API.
 *
 * <p>The attributes have these sources:
 *
 * <ul>
 *   <li>{@code logger}, {@code thread} (java.util.logging: {@code thread.id}): The event. A virtual
 *       thread without a name is {@code virtual-ID}.
 *   <li>{@code event.time_ns}: The event's time in nanoseconds since the epoch, which is also the
 *       record's timestamp.
 *   <li>{@code code.file.path}, {@code code.line.number}, {@code code.function.name}: With
 *       {@code location}. Plain java.util.logging has only the last.
 *   <li>{@code level_name}: A custom level, in typed formats only.
 *   <li>{@code exception.type}, {@code exception.message}, {@code exception.stacktrace}: The
 *       throwable.
 *   <li>Their own names: MDC entries, SLF4J key-values, {@code MapMessage} fields, and the entries
 *       of a {@code Map} that is logged as Log4j's message. In Logback, also Logstash's
 *       {@code Markers.append}, {@code appendEntries}, {@code appendRaw} and {@code defer}, and the
 *       {@code StructuredArguments} that correspond to them. Each of these replaces an MDC entry of its name.
 *   <li>{@code trace_id}, {@code span_id}: OpenTelemetry's current span, if the MDC has no trace ID and the
 *       event has passed no queue. With a formatter, servers and typed formats get these or the MDC's IDs,
 *       and no other attribute.
 *   <li>{@code markers}, {@code ndc}: Other markers and the context stack, as strings.
 *   <li>{@code attributes.omitted}: The number of attributes beyond the limit of 63.
 * </ul>
 *
 * <p>Behind a queue, {@code location} also needs {@code includeCallerData} or
 * {@code includeLocation}. A {@code memory://} client is shared only by Log4j appenders that also
 * have the same stream. Log4j, and Logback before 1.5.21, discard an event that is logged from
 * inside the same appender, and logdrive cannot count it. A reload by Logback's {@code scan} never
 * waits.
 *
 * <p>With an encoder, layout or formatter, destinations other than a file or stream get the text
 * without its line ending, and in UTF-8 if the appender also writes to a file or stream.
 *
 * <ul>
 *   <li>If Logback cannot create the {@code <layout>} or {@code <encoder>}, the appender does not
 *       start, like a {@code FileAppender}.
 *   <li>If a subclass of one of Log4j's messages overrides how its text is made, only that text is
 *       sent, without its fields.
 *   <li>With such a message, an encoder, a layout or a formatter, reports of the rate limit name a
 *       call site by a hash instead of its template.
 * </ul>
 *
 * <p>With {@code recorder=debug} alone, logdrive installs a filter that copies Logback's and
 * Log4j's disabled calls. This automatic form has limits:
 *
 * <ul>
 *   <li>Strings, numbers, enums and times are kept. Any other argument appears as
 *       {@code <com.example.Order>}, and an exception that overrides how it is printed appears as
 *       its class.
 *   <li>Calls behind {@code isDebugEnabled()}, with a lambda, or through SLF4J's {@code atDebug()}
 *       are missed.
 *   <li>Nothing is recorded if your code would have to see the event first, since it might mask it.
 *       That is the case with a filter other than a threshold, another appender, a subclass, or a
 *       custom converter or encoder. A warning names the cause.
 *   <li>While logdrive's filter is installed, Log4j 2.20 and newer run the suppliers of a disabled
 *       {@code atDebug().log(...)}. This causes a warning too.
 * </ul>
 */
public final class AppenderCore {
  static final String TIME = "event.time_ns";
  static final String EXCEPTION_TYPE = "exception.type";
  static final String EXCEPTION_MESSAGE = "exception.message";
  static final String EXCEPTION_TRACE = "exception.stacktrace";

  /** The cores of the appenders that are running, oldest first. */
  private static final List<AppenderCore> RUNNING = new CopyOnWriteArrayList<>();

  private final String url;
  private final Map<String, String> options;
  private final Lease lease;
  private final Client client;
  private final Logger logger;
  private final EventBuffer.Pool buffers;
  /** Later refusals are left to the client's warnings, which count them. */
  private final Set<Code> reported;
  /** The levels that {@code logdrive level} changes, or null. */
  private final AtomicReference<FrameworkLevels> controlled;
  /** The cores that {@link #admit} has returned: one for each of the few routes of a stream. */
  private final Map<Logger, AppenderCore> routed = new ConcurrentHashMap<>();
  /** A core for each statement. Null in those cores. */
  private final Sites<AppenderCore> sites;
  /** The text that identifies this core's statement, or null. */
  private final String site;
  /** Null unless {@link #admit} has returned this core. */
  final Statement statement;

  private volatile boolean hasBegun;
  /** Null unless a footer is due. */
  private Margins margins;

  private AppenderCore(String url, Map<String, String> options, Lease lease) {
    this.url = url;
    this.options = options;
    sites = new Sites<>(this::atSite);
    site = null;
    statement = null;
    this.lease = lease;
    client = lease.client();
    logger = lease.logger();
    buffers = new EventBuffer.Pool(logger);
    reported = ConcurrentHashMap.newKeySet();
    controlled = new AtomicReference<>();
  }

  private AppenderCore(AppenderCore original, Logger logger, String site, Statement statement) {
    sites = null;
    this.statement = statement;
    this.site = site;
    this.logger = logger;
    url = original.url;
    options = original.options;
    lease = original.lease;
    client = original.client;
    buffers = original.buffers;
    reported = original.reported;
    controlled = original.controlled;
  }

  /**
   * Opens or shares a client. A null URL is read from the environment, and a null or empty stream
   * means the topic of the URL. Throws like {@link Logdrive#open}.
   */
  public static AppenderCore open(String url, Map<String, String> options, String stream, Consumer<String> warnings) {
    return open(url, options, stream, false, null, warnings);
  }

  /** Like {@link #open(String, Map, String, Margins, Consumer)}, and only says whether the appender has a formatter. */
  public static AppenderCore open(
      String url, Map<String, String> options, String stream, boolean hasFormatter, Consumer<String> warnings) {
    return open(url, options, stream, hasFormatter ? Margins.UNKNOWN : null, warnings);
  }

  /**
   * Like {@link #open(String, Map, String, Consumer)}, for an appender whose program would run on without it.
   * See {@link Lease#take}. The margins are null if there is no formatter.
   */
  public static AppenderCore open(String url, Map<String, String> options, String stream, Margins margins, Consumer<String> warnings) {
    return open(url, options, stream, true, margins, warnings);
  }

  private static AppenderCore open(
      String url, Map<String, String> options, String stream, boolean runsOn, Margins margins, Consumer<String> warnings) {
    Map<String, String> all = new LinkedHashMap<>();
    // First, because the other options override those in the URL.
    if (url != null) {
      all.put("url", url);
    }
    all.putAll(options);

    Margins known = margins == null ? Margins.UNKNOWN : margins;
    String topic = stream == null || stream.isEmpty() ? null : stream;
    Lease lease = Lease.take(all, topic, runsOn, margins != null, known.header(warnings), known.footer(warnings), warnings);

    AppenderCore core = new AppenderCore(url == null ? Environment.variable("LOGDRIVE_URL") : url, all, lease);
    RUNNING.add(core);
    return core;
  }

  /** Returns the cores that have been opened, and neither closed nor released, oldest first. */
  public static List<AppenderCore> running() {
    return new ArrayList<>(RUNNING);
  }

  /** Returns the appender's URL, or else that of the environment, which may be empty. */
  public String url() {
    return url;
  }

  /** Returns whether the appender sets an option to this value, directly or in its URL, or to a list that includes it. */
  public boolean hasOption(String name, String value) {
    List<String> parameters = Arrays.asList(url.split("[?&]"));
    List<String> items = Arrays.asList(options.getOrDefault(name, "").split("\\s*,\\s*"));
    return items.containsAll(Arrays.asList(value.split("\\s*,\\s*"))) || parameters.contains(name + "=" + value);
  }

  /** Returns whether it is certain that no logger passes its events to the appender. */
  public boolean isUnused() {
    FrameworkLevels levels = controlled.get();
    return levels != null && levels.isUnused();
  }

  /** The client behind it. */
  public Client client() {
    return client;
  }

  private AppenderCore atSite(Statement given, String text) {
    return new AppenderCore(this, logger.atSite(given.loggerName, text), text, given);
  }

  /**
   * Applies the directives and the rate limit. Returns the core for this one event, or null.
   *
   * @param isMasked whether the template may hold data that the application removes from the text.
   *     Reports then do not show it, even if it is a literal.
   */
  public AppenderCore admit(Severity severity, String loggerName, String template, boolean isMasked) {
    return admit(severity, loggerName, template, isMasked, false);
  }

  /** Like {@link #admit(Severity, String, String, boolean)}. A hidden event is a disabled call, for the flight recorder. */
  public AppenderCore admit(Severity severity, String loggerName, String template, boolean isMasked, boolean isHidden) {
    if (!logger.isEnabled(severity)) {
      return null;
    }
    boolean needsOrigin = logger.needsOrigin(severity);
    AppenderCore core = sites.find(loggerName, template, isMasked, needsOrigin);
    return isHidden || needsOrigin ? core.route(severity, loggerName, isHidden) : core;
  }

  private AppenderCore route(Severity severity, String loggerName, boolean isHidden) {
    Logger admitted;
    try (EventBuffer buffer = buffers.acquire()) {
      admitted =
          isHidden
              ? logger.admitHidden(severity, loggerName, site, buffer.attributes)
              : logger.admit(severity, loggerName, site, buffer.attributes);
    }

    if (admitted == null) {
      return null;
    }
    if (admitted == logger) {
      return this;
    }

    AppenderCore known = routed.get(admitted);
    return known != null ? known : routed.computeIfAbsent(admitted, absent -> new AppenderCore(this, absent, site, statement));
  }

  /** Makes {@code logdrive level} change these levels, until the core is closed or released. */
  public void control(FrameworkLevels levels) {
    if (levels != null) {
      levels.begin(lease);
    }
    lease.onLevelOverride(levels == null ? directives -> {} : levels::apply);
    FrameworkLevels previous = controlled.getAndSet(levels);
    if (previous != null) {
      previous.close();
    }
  }

  /** Returns an empty buffer for an event of this time. Close it after logging. */
  public EventBuffer buffer(long epochNanos) {
    EventBuffer buffer = buffers.acquire();
    buffer.attributes.time(epochNanos);
    buffer.epochNanos = epochNanos;
    return buffer;
  }

  /** Logs a text with attributes. */
  public Code log(Severity severity, String key, CharSequence text, Attributes attributes) {
    return logger.logKeyed(severity, key, text == null ? "null" : text, attributes);
  }

  /** Logs the shown message. The flight recorder finds its request in the whole MDC, which is not sent. */
  public Code log(Severity severity, String key, Shown<?> shown, Attributes attributes) {
    if (hasRecorder()) {
      attributes.beginContext();
      shown.context().forEach(attributes::put);
    }
    return log(severity, key, shown.message, attributes);
  }

  /** Logs the buffer's values. See {@link Logger#logComposed}. */
  Code log(Severity severity, String key, long descriptor, EventBuffer buffer) {
    return logger.logComposed(severity, key, descriptor, buffer.values, buffer.attributes);
  }

  /** Returns whether the client has a flight recorder. */
  public boolean hasRecorder() {
    return lease.recorderLevel() < Severity.values().length;
  }

  /** Returns whether {@link #beginLines} was called. */
  public boolean hasBegun() {
    return hasBegun;
  }

  /** Writes the formatter's header, and its footer when the core ends. Only the first call counts. */
  public synchronized void beginLines(Margins given) {
    if (!hasBegun && client.writesLines() && given.begin(lease)) {
      margins = given;
    }
    hasBegun = true;
  }

  private synchronized void endLines() {
    Margins begun = margins;
    margins = null;
    if (begun != null) {
      begun.end(lease);
    }
  }

  /**
   * Logs what an encoder or a layout made. Files and streams get exactly these bytes, and other
   * destinations get them without the line ending.
   *
   * @param charset that of {@code encoded}, or null if the framework does not tell
   * @param context the event's MDC, in which the flight recorder finds its request, or null
   */
  public Code log(
      Severity severity, String key, byte[] encoded, Charset charset, Attributes attributes, Map<String, String> context) {
    if (encoded == null) {
      logger.countInvalid();
      return Code.INVALID_ARGUMENT;
    }

    byte[] text = client.writesLines() ? inUtf8(encoded, charset == null ? guessCharset(encoded) : charset) : encoded;
    String terminator = terminator(text);
    if (text != encoded) {
      attributes.putLine(encoded);
    } else if (client.writesLines()) {
      attributes.markAsLine(terminator);
    }

    if (context != null) {
      attributes.beginContext();
      context.forEach(attributes::put);
    }
    return logger.logKeyed(severity, key, text, 0, text.length - terminator.length(), attributes);
  }

  private static String terminator(byte[] text) {
    int length = text.length;
    if (length == 0 || text[length - 1] != '\n') {
      return "";
    }
    return length > 1 && text[length - 2] == '\r' ? "\r\n" : "\n";
  }

  /** Returns {@code encoded} itself if it needs no conversion. */
  private static byte[] inUtf8(byte[] encoded, Charset charset) {
    if (charset.equals(StandardCharsets.UTF_8)) {
      return encoded;
    }
    for (byte next : encoded) {
      if (next <= 0) {
        return new String(encoded, charset).getBytes(StandardCharsets.UTF_8);
      }
    }
    return encoded;
  }

  /** Redaction and truncation can read the other usual charsets as they are. */
  private static Charset guessCharset(byte[] encoded) {
    if (encoded.length < 2 || encoded.length % 2 != 0) {
      return StandardCharsets.UTF_8;
    } else if (encoded[0] == 0 || encoded[0] == (byte) 0xfe && encoded[1] == (byte) 0xff) {
      return StandardCharsets.UTF_16;
    }
    return encoded[1] == 0 ? StandardCharsets.UTF_16LE : StandardCharsets.UTF_8;
  }

  /** What to report of a record with this code; null for nothing. */
  public String report(Code code) {
    boolean isLost = code != Code.OK && code != Code.UNAVAILABLE;
    return isLost && reported.add(code) ? "lost a record: " + code.text() : null;
  }

  /** Counts an event whose encoder threw as refused. Returns whether it is the first. */
  public boolean countFailure() {
    logger.countInvalid();
    return reported.add(Code.INVALID_ARGUMENT);
  }

  /** Waits for each destination only while it makes progress. */
  public void flush() {
    lease.flush();
  }

  /**
   * Flushes, and releases the client. Delivery of any backlog continues in the background.
   *
   * @return a report if a destination cannot be reached, otherwise null
   */
  public String close() {
    RUNNING.remove(this);
    control(null);
    endLines();
    if (lease.release(true)) {
      return null;
    }

    List<String> outages = new ArrayList<>();
    for (DestinationHealth destination : client.health()) {
      for (Problem problem : destination.problems()) {
        if (problem.kind().equals("offline")) {
          outages.add(problem.message());
        }
      }
    }
    return outages.isEmpty() ? null : "cannot reach the destination; records remain in the spool: " + String.join("; ", outages);
  }

  /** Releases the client, and waits only to write a footer. Delivery continues in the background. */
  public void release() {
    RUNNING.remove(this);
    control(null);
    endLines();
    lease.release(false);
  }

  /** Splits {@code name=value}, as options are written in the frameworks' files. */
  public static void option(Map<String, String> options, String text) {
    int equals = text.indexOf('=');
    if (equals < 1) {
      throw new IllegalArgumentException("option '" + text + "' is not name=value");
    }
    options.put(text.substring(0, equals).trim(), text.substring(equals + 1).trim());
  }

  /** Whether records are to say what their text was made of. */
  public boolean sendsTemplates() {
    return client.sendsTemplates();
  }

  /** Returns a thread's name. Virtual threads have none by default, and get the one that Logback uses. */
  public static String threadName(String name, long id) {
    return name != null && name.isEmpty() ? "virtual-" + id : name;
  }

  /** Adds what a text was made of, if it has any arguments. */
  public static void template(Attributes attributes, String template, int arguments) {
    if (template != null && !template.isEmpty() && arguments > 0) {
      attributes.put("template", template);
    }
  }

  /** Adds the name of a custom level, which the severity cannot express, in typed formats. */
  public void levelName(Attributes attributes, String name) {
    if (client.sendsTypes()) {
      attributes.put("level_name", name);
    }
  }

  /** Adds the known parts of a source location, named as in OpenTelemetry's conventions. */
  public static void location(Attributes attributes, String className, String method, String file, int line) {
    if (file != null) {
      attributes.put("code.file.path", file);
    }
    if (line > 0) {
      attributes.put("code.line.number", line);
    }
    if (className != null) {
      attributes.put("code.function.name", method == null ? className : className + "." + method);
    }
  }

  /** Adds a source location, which may be null. */
  public static void location(Attributes attributes, StackTraceElement caller) {
    if (caller != null) {
      location(attributes, caller.getClassName(), caller.getMethodName(), caller.getFileName(), caller.getLineNumber());
    }
  }

  /** Adds the event time as an attribute: a Kafka timestamp has only milliseconds. */
  public static void time(Attributes attributes, long epochNanos) {
    attributes.put(TIME, epochNanos);
  }

  /** Returns nanoseconds since the epoch. */
  public static long nanos(long seconds, int nanoOfSecond) {
    return seconds * 1_000_000_000L + nanoOfSecond;
  }

  /** Returns nanoseconds since the epoch. */
  public static long nanos(Instant instant) {
    return nanos(instant.getEpochSecond(), instant.getNano());
  }

  /**
   * Class, message and stack trace of what was thrown; one whose own methods throw is named by its
   * class.
   */
  public static void exception(Attributes attributes, Throwable thrown) {
    try {
      String printed = StackTraces.of(thrown);
      exception(attributes, thrown.getClass().getName(), printedMessage(thrown, printed), printed);
    } catch (Throwable defect) {
      Texts.rethrowIfFatal(defect);
      attributes.put(EXCEPTION_TYPE, thrown.getClass().getName());
    }
  }

  /** A throwable can mask its message in {@code getLocalizedMessage} or {@code toString}. */
  private static String printedMessage(Throwable thrown, String trace) {
    for (String message : new String[] {thrown.getMessage(), thrown.getLocalizedMessage()}) {
      if (message != null && trace.contains(message)) {
        return message;
      }
    }
    return null;
  }

  /** The names are those of OpenTelemetry's conventions. */
  public static void exception(Attributes attributes, String type, String message, String trace) {
    attributes.put(EXCEPTION_TYPE, type);
    if (message != null) {
      attributes.put(EXCEPTION_MESSAGE, message);
    }
    attributes.put(EXCEPTION_TRACE, trace);
  }
}
