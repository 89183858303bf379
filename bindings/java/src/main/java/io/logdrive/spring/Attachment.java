package io.logdrive.spring;

import io.logdrive.Client;
import io.logdrive.LogdriveException;
import io.logdrive.internal.AppenderCore;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import org.springframework.context.ConfigurableApplicationContext;

/** The one appender that the applications of this process share. */
final class Attachment {
  /** The contexts that have asked for the appender. */
  private static final Map<ConfigurableApplicationContext, Settings> CONTEXTS = new WeakHashMap<>();

  /** Null until the first attempt to attach. */
  private static RootLogger root;
  /** What the appender was last opened with. */
  private static Settings attached;
  /** The settings of an application that has the appender but no context yet, or null. */
  private static Settings starting;

  private Attachment() {}

  /**
   * Attaches the appender, or replaces one that has other options.
   *
   * @return false if the application's own appender takes its place
   * @throws InvalidSettingsException if the client does not open
   * @throws UnavailableException without a supported framework or the native library
   */
  static synchronized boolean attach(Settings settings) {
    if (isAttached() && settings.hasOptionsOf(attached)) {
      return true;
    }
    if (!settings.isForced && !ownAppenders().isEmpty()) {
      return false;
    }
    if (root == null) {
      root = RootLogger.find(Attachment::restore);
    }

    AppenderCore trial = open(settings);
    try {
      Client client = trial.client();
      if (!client.hasLibrary()) {
        // The appender would only repeat the console's lines on standard error.
        throw new UnavailableException(client.failure().orElse("its native library runs only on Linux"));
      }
      root.attach(settings.urlForAppender(), settings.options());
      attached = settings;
      return true;
    } finally {
      trial.release();
    }
  }

  /** The frameworks' appenders do not throw, so their client is opened here first, and then shared. */
  private static AppenderCore open(Settings settings) {
    try {
      return AppenderCore.open(settings.urlForAppender(), settings.options(), null, Attachment::warn);
    } catch (LogdriveException refused) {
      throw new InvalidSettingsException(refused.getMessage());
    }
  }

  /** Makes {@link #restore} use these settings for as long as the context is active. */
  static synchronized void keepWhileActive(ConfigurableApplicationContext context, Settings settings) {
    CONTEXTS.put(context, settings);
  }

  /** Makes {@link #restore} use these settings until the next call. Null ends that. */
  static synchronized void keepWhileStarting(Settings settings) {
    starting = settings;
  }

  /** Attaches the appender again, if a reset of the framework has removed it from an application. Never throws. */
  private static synchronized void restore(boolean hasGap) {
    if (isAttached()) {
      return;
    }

    Settings wanted = starting;
    for (Map.Entry<ConfigurableApplicationContext, Settings> each : CONTEXTS.entrySet()) {
      boolean isPreferred = wanted == null || each.getValue() == attached;
      if (each.getKey().isActive() && isPreferred) {
        wanted = each.getValue();
      }
    }
    if (wanted == null) {
      return;
    }

    try {
      boolean isRestored = attach(wanted);
      if (isRestored && hasGap) {
        warn("logging was reconfigured, and records that other threads logged meanwhile may be missing");
      }
    } catch (RuntimeException failed) {
      warn("nothing is delivered since logging was reconfigured: " + failed.getMessage());
    }
  }

  /** Returns whether an appender of the application sends to this URL. */
  static synchronized boolean hasOwnAppender(String url) {
    return ownAppenders().stream().anyMatch(core -> core.url().startsWith(url));
  }

  /** Finds them whatever their names, and behind any wrapper. */
  static synchronized List<AppenderCore> ownAppenders() {
    List<AppenderCore> cores = AppenderCore.running();
    Client ours = root == null ? null : root.latestClient();
    cores.removeIf(core -> core.client() == ours);
    return cores;
  }

  private static boolean isAttached() {
    return root != null && root.isAttached();
  }

  private static void warn(String message) {
    System.err.println("logdrive: " + message);
  }
}
