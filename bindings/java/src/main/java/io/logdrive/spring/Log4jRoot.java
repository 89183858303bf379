package io.logdrive.spring;

import io.logdrive.Client;
import io.logdrive.log4j2.LogdriveAppender;
import java.util.Map;
import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.core.LoggerContext;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.Property;

/** Log4j's root logger. */
final class Log4jRoot implements RootLogger {
  private final LoggerContext context;
  private final Runnable onReload;
  /** The configuration that was current at the latest notification. */
  private volatile Configuration seen;
  /** Null until the first is attached. */
  private LogdriveAppender appender;
  /** The configuration that has the appender, and stops it. */
  private Configuration owner;

  private Log4jRoot(LoggerContext context, Runnable onReload) {
    this.context = context;
    this.onReload = onReload;
    seen = context.getConfiguration();
  }

  /** Returns null if Log4j's API uses another framework. */
  static RootLogger find(Runnable onReload) {
    Object context = LogManager.getContext(false);
    if (!(context instanceof LoggerContext)) {
      return null;
    }

    Log4jRoot root = new Log4jRoot((LoggerContext) context, onReload);
    root.context.addPropertyChangeListener(change -> root.followConfiguration());
    return root;
  }

  /** Log4j also notifies of each changed level, and when it stops. */
  private void followConfiguration() {
    Configuration current = context.getConfiguration();
    if (current != seen) {
      seen = current;
      if (context.isStarted()) {
        onReload.run();
      }
    }
  }

  @Override
  public void attach(String url, Map<String, String> options) {
    if (isAttached()) {
      owner.getRootLogger().removeAppender(appender.getName());
      owner.getAppenders().remove(appender.getName());
      appender.stop();
    }

    owner = context.getConfiguration();
    appender = build(url, options);
    appender.start();
    owner.addAppender(appender);
    owner.getRootLogger().addAppender(appender, null, null);
    context.updateLoggers();
  }

  private <B extends LogdriveAppender.Builder<B>> LogdriveAppender build(String url, Map<String, String> options) {
    Property[] properties =
        options.entrySet().stream().map(option -> Property.createProperty(option.getKey(), option.getValue())).toArray(Property[]::new);
    // Log4j ignores a second appender of the same name.
    String name = owner.getAppender(APPENDER_NAME) == null ? APPENDER_NAME : APPENDER_NAME + "-spring";

    B builder = LogdriveAppender.newBuilder();
    LogdriveAppender built = builder.setName(name).setConfiguration(owner).setPropertyArray(properties).setUrl(url).build();
    if (built == null) {
      throw new UnavailableException("Log4j has not accepted the appender; see its status messages");
    }
    return built;
  }

  @Override
  public boolean isAttached() {
    return latestClient() != null && owner == context.getConfiguration();
  }

  @Override
  public Client latestClient() {
    return appender != null && appender.isStarted() ? appender.client() : null;
  }
}
