package io.logdrive.logback;

import ch.qos.logback.core.Context;
import ch.qos.logback.core.CoreConstants;
import ch.qos.logback.core.Layout;
import ch.qos.logback.core.UnsynchronizedAppenderBase;
import ch.qos.logback.core.encoder.Encoder;
import ch.qos.logback.core.encoder.LayoutWrappingEncoder;
import ch.qos.logback.core.status.Status;
import io.logdrive.Code;
import io.logdrive.internal.AppenderCore;
import io.logdrive.internal.DeclaredRedaction;
import io.logdrive.internal.Destinations;
import io.logdrive.internal.FrameworkLevels;
import io.logdrive.internal.Margins;
import io.logdrive.internal.MissingUrl;
import io.logdrive.internal.Texts;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The settings and lifecycle of the Logback appenders. It uses only logback-core, because
 * logback-access runs without logback-classic.
 *
 * @param <E> the event type
 */
public abstract class LogdriveAppenderBase<E> extends UnsynchronizedAppenderBase<E> {
  private static final Pattern UNDEFINED = Pattern.compile("[\\w.-]+" + CoreConstants.UNDEFINED_PROPERTY_SUFFIX);
  private static final Pattern ENCODER = Pattern.compile("encoder|layout", Pattern.CASE_INSENSITIVE);
  private static final String BOOTSTRAP_LISTENER = "org.springframework.cloud.bootstrap.BootstrapApplicationListener";

  Encoder<E> encoder;

  private final Map<String, String> options = new HashMap<>();
  private String url;
  private String stream;
  /** Null unless it is set. */
  private Boolean failFast;
  private volatile AppenderCore core;

  /** The last status before Logback began to configure this appender. */
  private Status statusBefore;

  private Set<Status> earlierReloads = Collections.emptySet();

  /** Dropwizard builds such an appender again when it applies its file a second time, as tests do. */
  private boolean isFromDropwizardYaml;

  LogdriveAppenderBase() {}

  @Override
  public void setContext(Context context) {
    super.setContext(context);
    List<Status> statuses = statuses();
    statusBefore = statuses.isEmpty() ? null : statuses.get(statuses.size() - 1);
  }

  private List<Status> statuses() {
    return getStatusManager() == null ? Collections.emptyList() : getStatusManager().getCopyOfStatusList();
  }

  /** Logback reports a nested component that it cannot create only as a status. */
  private boolean hasEncoderFailed() {
    List<Status> statuses = statuses();
    for (Status status : statuses.subList(statuses.lastIndexOf(statusBefore) + 1, statuses.size())) {
      boolean isError = status.getLevel() == Status.ERROR && status.getOrigin() != this;
      if (isError && ENCODER.matcher(String.valueOf(status.getMessage())).find()) {
        return true;
      }
    }
    return false;
  }

  /** Sets the destination URL. Defaults to {@code LOGDRIVE_URL}. Without either, the appender is off. */
  public void setUrl(String url) {
    this.url = url;
  }

  /** Sets a topic other than the one in the URL. */
  public void setStream(String stream) {
    this.stream = stream;
  }

  /**
   * Sets whether a native library that does not load is an error status, which stops the start of Spring Boot. By
   * default it is, unless the only destination is the console.
   */
  public void setFailFast(boolean failFast) {
    this.failFast = failFast;
  }

  /** Adds a client option, written as {@code name=value}. */
  public void addOption(String option) {
    AppenderCore.option(options, option);
  }

  /** Sets an encoder, whose output replaces the message and attributes. */
  public void setEncoder(Encoder<E> encoder) {
    this.encoder = encoder;
  }

  /** Sets a layout in place of an encoder. Its output is sent as UTF-8. */
  public void setLayout(Layout<E> layout) {
    LayoutWrappingEncoder<E> wrapper = new LayoutWrappingEncoder<>();
    wrapper.setContext(getContext());
    wrapper.setLayout(layout);
    wrapper.setCharset(StandardCharsets.UTF_8);
    wrapper.start();
    encoder = wrapper;
  }

  /** Returns the underlying client, or null if the appender is stopped or has no URL. */
  public io.logdrive.Client client() {
    AppenderCore open = core;
    return open == null ? null : open.client();
  }

  @Override
  public void start() {
    if (isStarted()) {
      return;
    }

    // Logback 1.2 made encoders return bytes.
    if (!hasMethod(Encoder.class, "headerBytes")) {
      refuse("logdrive needs Logback 1.2 or newer; upgrade logback-core and logback-classic", null);
      return;
    }
    if (encoder == null && hasEncoderFailed()) {
      refuse("its <encoder> or <layout> could not be created, and events might not be masked without it", null);
      return;
    }

    if (lacksPropertiesInBootstrap() || MissingUrl.turnsOff("appender '" + getName() + "'", url, options)) {
      // Without a core it ignores events, of which Logback would warn if it were not started.
      super.start();
      return;
    }

    warnOfUndefined(url);
    warnOfUndefined(stream);
    options.values().forEach(this::warnOfUndefined);

    try {
      core = AppenderCore.open(url, DeclaredRedaction.addTo(url, options), stream, encoder != null, this::warn);
    } catch (RuntimeException refused) {
      refuse(refused.getMessage(), refused);
      return;
    }

    Optional<String> failure = core.client().failure();
    if (failure.isPresent()) {
      String text = "appender '" + getName() + "' writes to standard error: " + failure.get();
      if (failFast == null ? Destinations.needLibrary(url, options) : failFast) {
        addError(text);
      } else {
        addWarn(text);
      }
    }

    if (encoder != null) {
      core.beginLines(new Margins(encoder::headerBytes, encoder::footerBytes, true));
    }
    earlierReloads = reloads();
    isFromDropwizardYaml = DropwizardSetup.appliesYaml();
    core.control(levels(core));
    super.start();
  }

  /**
   * Spring Cloud's bootstrap context configures logging without the application's properties. The application
   * then configures it again, which reports what is still undefined.
   */
  private boolean lacksPropertiesInBootstrap() {
    boolean hasUndefined = UNDEFINED.matcher(url + " " + stream + " " + options.values()).find();
    return hasUndefined && Arrays.stream(new Throwable().getStackTrace()).anyMatch(it -> it.getClassName().equals(BOOTSTRAP_LISTENER));
  }

  /** Returns the encoder's charset, or null if it does not tell. */
  Charset charset() {
    return charsetOf(encoder);
  }

  static Charset charsetOf(Encoder<?> encoder) {
    if (!(encoder instanceof LayoutWrappingEncoder)) {
      return null;
    }
    Charset charset = ((LayoutWrappingEncoder<?>) encoder).getCharset();
    return charset == null ? Charset.defaultCharset() : charset;
  }

  /** The levels that {@code logdrive level} changes, or null. */
  FrameworkLevels levels(AppenderCore open) {
    return null;
  }

  void refuse(String reason, Throwable cause) {
    addError("appender '" + getName() + "' cannot start: " + reason, cause);
  }

  void warn(String message) {
    String text = "appender '" + getName() + "': " + message;
    addWarn(text);
    printUnlessListened(text);
  }

  /** Once it is configured, Logback shows statuses only to listeners, and has none by default. */
  private void printUnlessListened(String text) {
    if (getStatusManager() == null || getStatusManager().getCopyOfStatusListenerList().isEmpty()) {
      System.err.println("logdrive: " + text);
    }
  }

  /** Logback puts a text of its own where a variable has no value. */
  private void warnOfUndefined(String value) {
    Matcher undefined = UNDEFINED.matcher(String.valueOf(value));
    // Only the variable is shown, because the rest of the value may be a credential.
    while (undefined.find()) {
      addWarn("appender '" + getName() + "': a variable is not defined: " + undefined.group());
    }
  }

  @Override
  public void stop() {
    super.stop();
    AppenderCore open = core;
    core = null;
    if (open == null) {
      return;
    }

    if (!isFromDropwizardYaml && DropwizardSetup.removesAppenders()) {
      warn("Dropwizard has removed it, so it sends nothing more; in Dropwizard 3 and newer, declare it with 'type: logdrive'"
          + " under logging.appenders in the YAML file instead");
    }

    if (isReloading()) {
      open.release();
    } else {
      String report = open.close();
      if (report != null) {
        warn(report);
      }
    }
  }

  /** Whether {@code scan="true"} is reloading the file. Meanwhile Logback discards all events. */
  private boolean isReloading() {
    return !earlierReloads.containsAll(reloads());
  }

  /** Returns the statuses with which Logback has announced a reload. Their {@code equals} compares texts. */
  private Set<Status> reloads() {
    Set<Status> reloads = Collections.newSetFromMap(new IdentityHashMap<>());
    for (Status status : statuses()) {
      if (String.valueOf(status.getMessage()).startsWith(CoreConstants.RESET_MSG_PREFIX)) {
        reloads.add(status);
      }
    }
    return reloads;
  }

  @Override
  protected void append(E event) {
    AppenderCore open = core;
    if (open == null) {
      return;
    }

    try {
      String report = open.report(log(open, event));
      if (report != null) {
        warn(report);
      }
    } catch (Throwable defect) {
      // Logback lets errors through to the application.
      Texts.rethrowIfFatal(defect);
      if (open.countFailure()) {
        String text = "appender '" + getName() + "' cannot encode an event: " + Texts.of(defect);
        addError(text, defect);
        printUnlessListened(text);
      }
    }
  }

  abstract Code log(AppenderCore open, E event);

  static boolean hasMethod(Class<?> type, String name) {
    try {
      type.getMethod(name);
      return true;
    } catch (NoSuchMethodException absent) {
      return false;
    }
  }
}
