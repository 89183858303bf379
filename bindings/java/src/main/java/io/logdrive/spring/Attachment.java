package io.logdrive.spring;

import io.logdrive.Client;
import io.logdrive.LogdriveException;
import io.logdrive.internal.AppenderCore;
import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.List;
import org.springframework.context.ApplicationContext;
import org.springframework.core.env.Environment;

/** The one appender that the applications of this process share. The newest that sets a URL or turns it off decides. */
final class Attachment {
  /** Oldest first. */
  private static final List<Request> REQUESTS = new ArrayList<>();

  /** Null until the first attempt to attach. */
  private static RootLogger root;
  /** What the appender was last opened with. */
  private static Settings attached;
  /** The ordinal of its client's level. */
  private static int level;
  /** Whether a warning has said that nothing is delivered. */
  private static boolean isInterrupted;

  /** What a running application wants. */
  private static final class Request {
    /** Its context, or the application until it has one. */
    final WeakReference<Object> owner;
    /** Null for no appender. */
    final Settings settings;

    Request(Object owner, Settings settings) {
      this.owner = new WeakReference<>(owner);
      this.settings = settings;
    }
  }

  private Attachment() {}

  /**
   * Attaches the appender, or replaces one that has other options.
   *
   * @return false if the application's own appender takes its place
   * @throws InvalidSettingsException if the client does not open, or the followed appender does not exist
   * @throws UnavailableException without a supported framework or the native library, or with an unknown property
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

    String followed = settings.followed == null ? null : FollowedAppender.find(root.routing(), settings.followed);
    AppenderCore trial = open(settings);
    try {
      Client client = trial.client();
      if (!client.hasLibrary()) {
        // The appender would only repeat the console's lines on standard error.
        throw new UnavailableException(client.failure().orElse("its native library runs only on Linux"));
      }
      root.attach(settings.urlForAppender(), settings.options(), followed);
      attached = settings;
      level = trial.level();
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
      String unknown = settings.unknownProperty(refused.getMessage());
      if (unknown == null || settings.isForced || settings.hasFollowProperty) {
        throw new InvalidSettingsException(refused.getMessage());
      }

      // The prefix may belong to a module of the application, and so may the URL.
      String advice = "Correct it, or set " + Settings.ENABLED + "=false if the logdrive.* properties are the application's own.";
      throw new UnavailableException("no appender is added, because of the property " + unknown + " (" + refused.getMessage() + "). " + advice);
    }
  }

  /** Keeps these settings in force until {@link #forget}. Null removes the appender. */
  static synchronized void request(Object owner, Settings settings) {
    REQUESTS.add(new Request(owner, settings));
    restore(false);
  }

  /** Returns whether the owner had a request. The appender stays as it is. */
  static synchronized boolean forget(Object owner) {
    return REQUESTS.removeIf(request -> request.owner.get() == owner);
  }

  /** Returns the appender to the remaining applications. Without any, it stays for the records of the shutdown. */
  static synchronized void release(Object owner) {
    if (forget(owner)) {
      restore(false);
    }
  }

  /** Returns whether these settings, which may be null, take the appender from a running application. */
  static synchronized boolean overrules(Settings settings) {
    Request current = currentRequest();
    return current != null && current.settings != null && !agree(current.settings, settings);
  }

  /** Returns the settings of the newest context in the same hierarchy that wants the appender, or null. */
  static synchronized Settings settingsOfHierarchy(ApplicationContext context) {
    Settings newest = null;
    for (Request request : REQUESTS) {
      Object owner = request.owner.get();
      boolean isRelated = owner instanceof ApplicationContext && topOf((ApplicationContext) owner) == topOf(context);
      if (isRelated && request.settings != null) {
        newest = request.settings;
      }
    }
    return newest;
  }

  private static ApplicationContext topOf(ApplicationContext context) {
    return context.getParent() == null ? context : topOf(context.getParent());
  }

  /** Returns whether the request in force wants the appender. */
  static synchronized boolean isWanted() {
    Request current = currentRequest();
    return current != null && current.settings != null;
  }

  /** Returns the oldest request that agrees with the newest, so that a child context does not rename the service, or null. */
  private static Request currentRequest() {
    REQUESTS.removeIf(request -> request.owner.get() == null);
    if (REQUESTS.isEmpty()) {
      return null;
    }

    Request newest = REQUESTS.get(REQUESTS.size() - 1);
    return REQUESTS.stream().filter(request -> agree(request.settings, newest.settings)).findFirst().orElse(newest);
  }

  private static boolean agree(Settings one, Settings other) {
    return one != null && other != null && one.hasOptionsOf(other);
  }

  /** Puts the current request in force, as after a reset of the framework. Returns false instead of throwing. */
  private static synchronized boolean restore(boolean hasGap) {
    Request current = currentRequest();
    if (current == null || root == null || isAttached() && agree(current.settings, attached)) {
      return true;
    }

    try {
      if (current.settings == null) {
        root.detach();
      } else if (attach(current.settings) && (hasGap || isInterrupted)) {
        String event = isInterrupted ? "delivery has resumed" : "logging was reconfigured";
        warn(event + ", and records that other threads logged meanwhile may be missing");
      }
      isInterrupted = false;
    } catch (RuntimeException failed) {
      if (!isInterrupted) {
        warn("nothing is delivered since logging was reconfigured: " + failed.getMessage());
      }
      isInterrupted = true;
    }
    return !isInterrupted;
  }

  /** Returns the warning of {@link Differences} for the attached appender, or null. */
  static synchronized String differences(Environment environment) {
    return Differences.describe(root.routing(), environment, level);
  }

  /** Returns whether an appender of the application sends to this URL. */
  static synchronized boolean hasOwnAppender(String url) {
    return ownAppenders().stream().anyMatch(core -> core.url().startsWith(url));
  }

  /** Finds them whatever their names, and behind any wrapper. One that no logger uses does not count. */
  static synchronized List<AppenderCore> ownAppenders() {
    List<AppenderCore> cores = AppenderCore.running();
    Client ours = root == null ? null : root.latestClient();
    cores.removeIf(core -> core.client() == ours || core.isUnused());
    return cores;
  }

  private static boolean isAttached() {
    return root != null && root.isAttached();
  }

  static void warn(String message) {
    System.err.println("logdrive: " + message);
  }
}
