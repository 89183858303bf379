package io.logdrive.jul;

import io.logdrive.Attributes;
import io.logdrive.Client;
import io.logdrive.Code;
import io.logdrive.Severity;
import io.logdrive.internal.AppenderCore;
import io.logdrive.internal.Environment;
import io.logdrive.internal.EventBuffer;
import io.logdrive.internal.Masking;
import io.logdrive.internal.MissingUrl;
import io.logdrive.internal.Texts;
import java.io.UnsupportedEncodingException;
import java.util.HashMap;
import java.util.Map;
import java.util.logging.ErrorManager;
import java.util.logging.Filter;
import java.util.logging.Formatter;
import java.util.logging.Handler;
import java.util.logging.Level;
import java.util.logging.LogManager;
import java.util.logging.LogRecord;
import java.util.logging.SimpleFormatter;

/**
 * A java.util.logging handler. It copies each record on the calling thread.
 *
 * <p>It reads these properties, prefixed with its class name: {@code url} (default {@code
 * LOGDRIVE_URL}), {@code stream}, {@code options} ({@code linger=5ms, codec=zstd}), {@code
 * threadName}, {@code location}, {@code level}, {@code filter}, {@code formatter} and
 * {@code encoding}. JBoss LogManager uses the setters instead. With a formatter, only its output is
 * sent.
 *
 * <p>Errors, outages and losses go to the {@link ErrorManager}. The JVM closes handlers in a
 * shutdown hook, so records from other hooks may be ignored.
 *
 * <p>The default encoding is UTF-8. {@code threadName} has no effect if another thread publishes
 * the record. Under Tomcat's JULI (tested with 9.0.1 and 11.0.29), prefixes such as
 * {@code 5app.io.logdrive.jul.LogdriveHandler} work, and a web application can name its own
 * formatter. For Tomcat's own logs, put the jar on {@code CLASSPATH} in {@code bin/setenv.sh}, because JULI
 * does not search {@code lib/}. Then add the handler to {@code handlers} and to every key that ends in
 * {@code .handlers} in {@code conf/logging.properties}.
 *
 * <p>Under JBoss LogManager (tested with 2.1.19 and 3.2.2), the client opens at the first record,
 * and printf arguments, the MDC, the NDC and FATAL are kept. {@code flush()} never waits there,
 * because that log manager calls it for every record. Define the handler like this, and add
 * {@code logdrive} to {@code logger.handlers}:
 *
 * <pre>
 * handler.logdrive=io.logdrive.jul.LogdriveHandler
 * handler.logdrive.properties=url
 * handler.logdrive.url=receivers://127.0.0.1:9092/app-logs?name=shop
 * </pre>
 */
public final class LogdriveHandler extends Handler {
  private static final int WARNING = Level.WARNING.intValue();
  private static final int INFO = Level.INFO.intValue();
  private static final int FINE = Level.FINE.intValue();

  /** Formats messages with their parameters and resource bundle; its layout is not used. */
  private final Formatter messages = new SimpleFormatter();

  /** Guards the settings below and changes to {@link #core}. */
  private final Object lifecycle = new Object();

  private String url;
  private String stream;
  private Map<String, String> options = new HashMap<>();
  /** Whether the next record opens the core. A log manager does not say which setter is last. */
  private boolean isPending;

  private volatile AppenderCore core;
  private volatile FormatterBytes bytes = new FormatterBytes(null);
  private volatile boolean threadName;
  private volatile boolean location;
  /** JBoss LogManager flushes after every record. */
  private volatile boolean isAutoFlushed;

  /** Creates a handler from the log manager's properties. */
  public LogdriveHandler() {
    LogManager manager = LogManager.getLogManager();
    try {
      configure(manager);
      isPending = true;
    } catch (ReflectiveOperationException | UnsupportedEncodingException | RuntimeException refused) {
      reportRefusal(refused);
    }

    if (url != null || !Environment.variable("LOGDRIVE_URL").isEmpty()) {
      JulLevels.recreateHandlersAfterReload(manager);
      core();
    }
  }

  private void configure(LogManager manager) throws ReflectiveOperationException, UnsupportedEncodingException {
    String prefix = LogdriveHandler.class.getName() + ".";
    url = manager.getProperty(prefix + "url");
    stream = manager.getProperty(prefix + "stream");
    options = parse(manager.getProperty(prefix + "options"));
    threadName = isTrue(manager.getProperty(prefix + "threadName"));
    location = isTrue(manager.getProperty(prefix + "location"));

    String level = manager.getProperty(prefix + "level");
    if (level != null) {
      setLevel(Level.parse(level.trim()));
    }

    String filter = manager.getProperty(prefix + "filter");
    if (filter != null) {
      setFilter((Filter) instance(filter));
    }

    String formatter = manager.getProperty(prefix + "formatter");
    if (formatter != null) {
      setFormatter((Formatter) instance(formatter));
    }

    String encoding = manager.getProperty(prefix + "encoding");
    if (encoding != null) {
      setEncoding(encoding.trim());
    }
  }

  /**
   * Creates a handler. A null stream means the topic of the URL. Throws like {@code Logdrive.open}.
   */
  public LogdriveHandler(String url, Map<String, String> options, String stream) {
    this.url = url;
    this.options = new HashMap<>(options);
    this.stream = stream;
    attach(AppenderCore.open(url, this.options, stream, this::warn));
  }

  /** Sets the destination URL. Defaults to {@code LOGDRIVE_URL}. Without either, the handler is off. */
  public void setUrl(String url) {
    reconfigure(() -> this.url = url);
  }

  /** Sets a topic other than the one in the URL. */
  public void setStream(String stream) {
    reconfigure(() -> this.stream = stream);
  }

  /** Sets the client options, written as {@code linger=5ms, codec=zstd}. */
  public void setOptions(String options) {
    reconfigure(() -> this.options = parse(options));
  }

  /** Adds the name of the logging thread. */
  public void setThreadName(boolean threadName) {
    this.threadName = threadName;
  }

  /** Adds the caller's method, and under JBoss LogManager its file and line. Walks the stack. */
  public void setLocation(boolean location) {
    this.location = location;
  }

  /** Sets the charset of the formatter's lines. Defaults to UTF-8. */
  @Override
  public void setEncoding(String encoding) throws UnsupportedEncodingException {
    super.setEncoding(encoding);
    bytes = new FormatterBytes(encoding);
  }

  private void reconfigure(Runnable change) {
    AppenderCore previous;
    synchronized (lifecycle) {
      change.run();
      previous = detach(true);
    }
    close(previous);
  }

  private AppenderCore detach(boolean reopens) {
    AppenderCore previous = core;
    isPending = reopens;
    core = null;
    return previous;
  }

  /** Returns null if the handler is closed, has no URL, or its settings were refused. */
  private AppenderCore core() {
    AppenderCore open = core;
    if (open != null) {
      return open;
    }

    synchronized (lifecycle) {
      if (isPending) {
        isPending = false;
        if (MissingUrl.turnsOff("the handler for java.util.logging", url, options)) {
          return null;
        }

        try {
          attach(AppenderCore.open(url, options, stream, getFormatter() != null, this::warn));
        } catch (RuntimeException refused) {
          reportRefusal(refused);
        }
      }
      return core;
    }
  }

  private void reportRefusal(Exception refused) {
    reportError("the handler logs nothing: " + refused.getMessage(), refused, ErrorManager.OPEN_FAILURE);
  }

  private void attach(AppenderCore opened) {
    core = opened;
    core.control(new JulLevels(this));
    core.client().failure().ifPresent(reason -> reportError(reason, null, ErrorManager.OPEN_FAILURE));
  }

  /** The default error manager prints only the first report that it ever receives. */
  private void warn(String message) {
    if (getErrorManager().getClass() == ErrorManager.class) {
      System.err.println("logdrive: " + message);
    } else {
      reportError(message, null, ErrorManager.WRITE_FAILURE);
    }
  }

  /** Returns the underlying client, or null without a URL and after {@link #close}. */
  public Client client() {
    AppenderCore open = core();
    return open == null ? null : open.client();
  }

  @Override
  public void publish(LogRecord record) {
    AppenderCore open = core();
    if (open == null || !isLoggable(record)) {
      return;
    }

    Severity severity = severity(record.getLevel());
    Formatter formatter = getFormatter();
    beginLines(open);
    open = open.admit(severity, record.getLoggerName(), record.getMessage(), formatter != null);
    if (open == null) {
      return;
    }

    long time = AppenderCore.nanos(record.getInstant());
    try (EventBuffer buffer = open.buffer(time)) {
      JbossRecord jboss = JbossRecord.readerOf(record);
      if (jboss != null && !isAutoFlushed) {
        isAutoFlushed = true;
      }

      buffer.traceIds.read(open.client(), RecordContext.SOURCE, record, formatter != null);
      Attributes attributes = buffer.withTraceIds();
      Code code =
          formatter == null
              ? open.log(severity, null, text(record, jboss), describe(record, jboss, time, open, attributes))
              : open.log(severity, null, line(formatter, record, jboss, open), bytes.charset, attributes, null);

      // Closed meanwhile by the JVM's hook: nobody's error.
      String report = code == Code.CLOSED ? null : open.report(code);
      if (report != null) {
        warn(report);
      }
    } catch (Throwable defect) {
      Texts.rethrowIfFatal(defect);
      open.countFailure();
      reportError(null, as(defect), ErrorManager.FORMAT_FAILURE);
    }
  }

  /** Only the records of JBoss LogManager have fields to mask. */
  private byte[] line(Formatter formatter, LogRecord record, JbossRecord jboss, AppenderCore open) throws ReflectiveOperationException {
    Masking masking = jboss == null ? null : Masking.of(open.client());
    LogRecord shown = masking == null ? record : jboss.masked(record, masking);
    byte[] output = bytes.of(formatter.format(shown));
    if (shown == record) {
      return output;
    }

    masking.searchOutputIfRepeated(text(shown, jboss), shown.getThrown() != null);
    return masking.finish(output, bytes.charset);
  }

  /** Like a {@code StreamHandler}, writes the header before the first record or the footer. */
  private void beginLines(AppenderCore open) {
    Formatter formatter = open.hasBegun() ? null : getFormatter();
    if (formatter != null) {
      open.beginLines(bytes.margins(formatter, this));
    }
  }

  /**
   * Waits for each destination while it makes progress, but not under JBoss LogManager, which
   * flushes after every record. Accepted records survive a crash without it.
   */
  @Override
  public void flush() {
    AppenderCore open = core;
    if (open != null && !isAutoFlushed) {
      open.flush();
    }
  }

  /** Flushes. During a stall or an outage, delivery continues in the background. */
  @Override
  public void close() {
    AppenderCore previous;
    synchronized (lifecycle) {
      previous = detach(false);
    }
    if (previous != null) {
      beginLines(previous);
    }
    close(previous);
  }

  private void close(AppenderCore previous) {
    String report = previous == null ? null : previous.close();
    if (report != null) {
      reportError(report, null, ErrorManager.CLOSE_FAILURE);
    }
  }

  /** Without its parameters where one of them throws, as the formatter does of exceptions. */
  private String text(LogRecord record, JbossRecord jboss) {
    try {
      return jboss == null ? messages.formatMessage(record) : jboss.message(record);
    } catch (Throwable thrown) {
      Texts.rethrowIfFatal(thrown);
      return record.getMessage();
    }
  }

  private static Severity severity(Level named) {
    int level = named.intValue();
    if (level > WARNING) {
      return named.getName().equals("FATAL") ? Severity.FATAL : Severity.ERROR;
    } else if (level > INFO) {
      return Severity.WARN;
    } else if (level == INFO) {
      return Severity.INFO;
    }
    return level >= FINE ? Severity.DEBUG : Severity.TRACE;
  }

  private Attributes describe(LogRecord record, JbossRecord jboss, long time, AppenderCore core, Attributes attributes)
      throws ReflectiveOperationException {
    attributes.put("logger", record.getLoggerName());
    attributes.put("thread.id", record.getLongThreadID());

    boolean sendsThread = threadName || core.client().showsThread();
    if (sendsThread && jboss != null) {
      attributes.put("thread", jboss.threadName(record));
    } else if (sendsThread && record.getLongThreadID() == Thread.currentThread().threadId()) {
      // The record has only the ID, and a queue may have passed it to another thread.
      attributes.put("thread", Thread.currentThread().getName());
    }
    AppenderCore.time(attributes, time);

    boolean sendsLocation = location || core.client().showsLocation();
    if (sendsLocation && jboss != null) {
      jboss.putLocation(record, attributes);
    } else if (sendsLocation) {
      AppenderCore.location(attributes, record.getSourceClassName(), record.getSourceMethodName(), null, 0);
    }

    if (record.getLevel().getClass() != Level.class) {
      core.levelName(attributes, record.getLevel().getName());
    }
    if (record.getThrown() != null) {
      AppenderCore.exception(attributes, record.getThrown());
    }
    if (jboss != null) {
      jboss.putContext(record, attributes);
    }
    return attributes;
  }

  private static Map<String, String> parse(String listed) {
    Map<String, String> options = new HashMap<>();
    if (listed != null) {
      // A comma inside a value, as in redact=a,b, is not followed by a name and an equals sign.
      for (String option : listed.split(",(?=[^,=]*=|\\s*$)")) {
        AppenderCore.option(options, option);
      }
    }
    return options;
  }

  private static boolean isTrue(String property) {
    return property != null && Boolean.parseBoolean(property.trim());
  }

  /** In Tomcat, only the context class loader sees a web application's classes. */
  private static Object instance(String className) throws ReflectiveOperationException {
    Class<?> type;
    try {
      type = Class.forName(className.trim(), true, Thread.currentThread().getContextClassLoader());
    } catch (ClassNotFoundException absent) {
      type = Class.forName(className.trim(), true, ClassLoader.getSystemClassLoader());
    }
    return type.getDeclaredConstructor().newInstance();
  }

  private static Exception as(Throwable thrown) {
    return thrown instanceof Exception ? (Exception) thrown : new RuntimeException(thrown);
  }
}
