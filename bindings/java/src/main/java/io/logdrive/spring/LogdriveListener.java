package io.logdrive.spring;

import io.logdrive.internal.AppenderCore;
import java.util.Set;
import java.util.TreeSet;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.context.event.ApplicationContextInitializedEvent;
import org.springframework.boot.context.event.ApplicationEnvironmentPreparedEvent;
import org.springframework.boot.context.event.SpringApplicationEvent;
import org.springframework.boot.context.logging.LoggingApplicationListener;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.Ordered;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.PropertySources;
import org.springframework.util.ClassUtils;

/**
 * Adds an appender to the root logger of a Spring Boot application that sets {@code logdrive.url}, and
 * registers the appenders' meters. Boot finds it in {@code spring.factories}.
 *
 * <p>The other {@code logdrive.*} properties are client options. The appender is left out if the application
 * has its own or {@linkplain OwnUse uses the URL itself}, unless {@code logging.logdrive.enabled} is true.
 * It belongs to the process, like Boot's log file, and ends when Boot stops the logging system.
 */
public final class LogdriveListener implements ApplicationListener<SpringApplicationEvent>, Ordered {
  private static final String METERS_BEAN = "io.logdrive.spring.meters";

  private final OwnUse ownUse = new OwnUse();

  /** Called by Spring Boot. */
  public LogdriveListener() {}

  /** After Boot has configured logging, and after OpenTelemetry's starter, which wraps the appenders that it finds. */
  @Override
  public int getOrder() {
    return LoggingApplicationListener.DEFAULT_ORDER + 2;
  }

  @Override
  public void onApplicationEvent(SpringApplicationEvent event) {
    if (event instanceof ApplicationEnvironmentPreparedEvent) {
      attachEarly(event.getSpringApplication(), ((ApplicationEnvironmentPreparedEvent) event).getEnvironment());
    } else if (event instanceof ApplicationContextInitializedEvent) {
      attach(event.getSpringApplication(), ((ApplicationContextInitializedEvent) event).getApplicationContext());
    }
  }

  /** Catches the first records. It reports nothing, because an initializer may still add properties. */
  private void attachEarly(SpringApplication application, ConfigurableEnvironment environment) {
    if (isAuxiliary(environment)) {
      return;
    }

    Attachment.keepWhileStarting(null);
    Settings settings = Settings.of(environment);
    if (settings == null || ownUse.find(application, settings) != null) {
      return;
    }

    try {
      if (Attachment.attach(settings)) {
        Attachment.keepWhileStarting(settings);
      }
    } catch (InvalidSettingsException | UnavailableException repeatedLater) {
      // The second attempt reports what is still wrong.
    }
  }

  /** Follows the initializers, which may add properties or reset logging, as Spring Cloud's do. */
  private void attach(SpringApplication application, ConfigurableApplicationContext context) {
    if (isAuxiliary(context.getEnvironment())) {
      return;
    }

    Attachment.keepWhileStarting(null);
    Settings settings = Settings.of(context.getEnvironment());
    if (settings != null) {
      attachOrExplain(application, context, settings);
    }
    warnOfIgnoredProperties(context.getEnvironment());

    boolean hasMicrometer = ClassUtils.isPresent("io.micrometer.core.instrument.MeterRegistry", getClass().getClassLoader());
    if (hasMicrometer && !AppenderCore.running().isEmpty()) {
      context.getBeanFactory().registerSingleton(METERS_BEAN, AppenderMeters.create());
    }
  }

  private void attachOrExplain(SpringApplication application, ConfigurableApplicationContext context, Settings settings) {
    if (!settings.isForced && Attachment.hasOwnAppender(settings.url)) {
      return;
    }

    String user = ownUse.find(application, settings);
    if (user != null) {
      explain(user + " uses logdrive itself");
      return;
    }

    try {
      if (Attachment.attach(settings)) {
        Attachment.keepWhileActive(context, settings);
      } else {
        explain("the application has its own, with another URL");
      }
    } catch (UnavailableException unavailable) {
      log(Level.WARNING, "logdrive delivers nothing: " + unavailable.getMessage());
    }
  }

  /** A property must not change an appender that the application has declared, but one such as {@code redact} may be relied on. */
  private static void warnOfIgnoredProperties(ConfigurableEnvironment environment) {
    // The application has then decided which appender the properties are for.
    if (environment.containsProperty(Settings.ENABLED)) {
      return;
    }

    Set<String> ignored = new TreeSet<>();
    for (AppenderCore appender : Attachment.ownAppenders()) {
      ignored.addAll(Settings.ignoredBy(appender, environment));
    }

    if (!ignored.isEmpty()) {
      String advice = "Pass each as an option of the appender, with <springProperty> in Logback or ${spring:...} in Log4j.";
      log(Level.WARNING, "logdrive's appender in the logging configuration ignores " + String.join(", ", ignored) + ". " + advice);
    }
  }

  private static void explain(String reason) {
    log(Level.INFO, "logdrive adds no appender, because " + reason + ". Set " + Settings.ENABLED + " to true to add one, or to false.");
  }

  /** Boot routes java.util.logging to the application's framework. */
  private static void log(Level level, String message) {
    Logger.getLogger(LogdriveListener.class.getName()).log(level, message);
  }

  /**
   * Returns whether this run is not the service's own. Spring Cloud's bootstrap context lacks the application's
   * files, so a URL from the environment would be used without its name, credentials and redaction.
   */
  private static boolean isAuxiliary(ConfigurableEnvironment environment) {
    PropertySources sources = environment.getPropertySources();
    boolean isOfSpringCloud = sources.contains("bootstrap") || sources.contains("refreshArgs");
    return isOfSpringCloud || Boolean.getBoolean("spring.aot.processing");
  }
}
