package io.logdrive.spring;

import io.logdrive.internal.AppenderCore;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.logging.Logger;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.context.event.ApplicationContextInitializedEvent;
import org.springframework.boot.context.event.ApplicationEnvironmentPreparedEvent;
import org.springframework.boot.context.event.ApplicationFailedEvent;
import org.springframework.boot.context.event.SpringApplicationEvent;
import org.springframework.boot.context.logging.LoggingApplicationListener;
import org.springframework.boot.logging.LogLevel;
import org.springframework.boot.logging.LoggingSystem;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.Ordered;
import org.springframework.core.SpringProperties;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.PropertySources;
import org.springframework.util.ClassUtils;

/**
 * Adds an appender to the loggers of a Spring Boot application that sets {@code logdrive.url}, and
 * registers the appenders' meters. Boot finds it in {@code spring.factories}.
 *
 * <p>The other {@code logdrive.*} properties are client options. The appender is left out if the application
 * has its own or {@linkplain OwnUse uses the URL itself}, unless {@code logging.logdrive.enabled} is true.
 * It belongs to the process, like Boot's log file, and ends when Boot stops the logging system.
 *
 * <p>If another appender masks data, only what that one shows is sent. If {@code logging.logdrive.follow} names
 * an appender, its whole output is sent instead, and with {@code none} the root logger's events as they are.
 * The followed appender's encoder runs twice for each record, and the server also gets its colour codes and
 * character set. It cannot be a {@code SiftingAppender} or have its own {@code append} method, and what a queue
 * before it drops is not sent.
 *
 * <ul>
 *   <li>A placeholder that Spring cannot resolve fails the start in {@code logdrive.redact} or a directory.
 *       Elsewhere it is used as plain text, with a warning.
 *   <li>All contexts of a JVM share the appender, and the newest open one that sets a URL or turns it off decides.
 *       A child context cannot turn off the delivery of its parent or a sibling.
 *   <li>An appender in XML is needed for an encoder, {@code location} or {@code mdcKey}. It does not follow what
 *       others mask. It adds {@code logdrive.redact} and {@code logdrive.redact.detect} to its own lists. Pass it other
 *       properties, even {@code logdrive.url}, with {@code <springProperty>} or Log4j's {@code spring} lookup.
 *   <li>The records of Spring Cloud's bootstrap context, and of a training run with
 *       {@code -Dspring.context.exit=onRefresh}, are not sent.
 *   <li>While a service reconfigures its logging, what other threads log can be lost, and a warning appears. If code
 *       changes the appenders or loggers, logdrive follows or warns within a second. Until then, the affected
 *       records are not sent, or a new mask does not apply.
 * </ul>
 *
 * <p>For an executable jar that you do not build, run
 * {@code java -Dloader.path=logdrive.jar -cp app.jar org.springframework.boot.loader.launch.PropertiesLauncher}.
 */
public final class LogdriveListener implements ApplicationListener<SpringApplicationEvent>, Ordered {
  private static final String METERS_BEAN = "io.logdrive.spring.meters";
  private static final String RELEASE_BEAN = "io.logdrive.spring.release";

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
    // Beans often change the appenders, and the records of the start should not wait for the next poll.
    Attachment.check();

    if (event instanceof ApplicationEnvironmentPreparedEvent) {
      attachEarly(event.getSpringApplication(), ((ApplicationEnvironmentPreparedEvent) event).getEnvironment());
    } else if (event instanceof ApplicationContextInitializedEvent) {
      attach(event.getSpringApplication(), ((ApplicationContextInitializedEvent) event).getApplicationContext());
    } else if (event instanceof ApplicationFailedEvent) {
      Attachment.release(event.getSpringApplication());
      Attachment.release(((ApplicationFailedEvent) event).getApplicationContext());
    }
  }

  /** Catches the first records. It reports nothing, because an initializer may still add properties. */
  private void attachEarly(SpringApplication application, ConfigurableEnvironment environment) {
    if (isAuxiliary(environment)) {
      return;
    }

    if (Settings.isTurnedOff(environment)) {
      // Only the initializers show whether a context that has the appender is this one's parent.
      if (!Attachment.isWanted()) {
        Attachment.request(application, null);
      }
      return;
    }

    Settings settings = Settings.of(environment);
    if (settings == null || ownUse.find(application, settings) != null) {
      return;
    }

    try {
      if (Attachment.attach(settings)) {
        Attachment.request(application, settings);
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

    boolean hasEarlyRequest = Attachment.forget(application);
    Settings settings = Settings.of(context.getEnvironment());
    boolean isTurnedOff = Settings.isTurnedOff(context.getEnvironment());

    // An appender of the application may take its URL from any property.
    if (settings == null && !isTurnedOff && Attachment.ownAppenders().isEmpty()) {
      Settings.refuseMisspeltUrl(context.getEnvironment());
    }

    if (!Attachment.ownAppenders().isEmpty()) {
      Settings.redaction(context.getEnvironment()).forEach(Settings::refuseHarmfulPlaceholder);
    }

    if (isTurnedOff && Attachment.isWantedInHierarchy(context)) {
      Attachment.warn(
          Settings.ENABLED + "=false is ignored in this Spring context, because its parent or a sibling delivers, and they share "
              + "one appender; set it in that context");
      Attachment.requestRemovalLast(context);
      releaseAtClose(context);
    } else if (settings != null && attachOrExplain(application, settings)) {
      Attachment.refuseDifferentMasks();
      request(context, settings);
      warnOfPlaceholders(settings);
    } else if (hasEarlyRequest || isTurnedOff) {
      request(context, null);
    }
    warnOfIgnoredProperties(context.getEnvironment());

    boolean hasMicrometer = ClassUtils.isPresent("io.micrometer.core.instrument.MeterRegistry", getClass().getClassLoader());
    if (hasMicrometer && !AppenderCore.running().isEmpty()) {
      context.getBeanFactory().registerSingleton(METERS_BEAN, AppenderMeters.create());
    }
  }

  /** Returns whether the appender is attached. */
  private boolean attachOrExplain(SpringApplication application, Settings settings) {
    if (!settings.isForced && Attachment.hasOwnAppender(settings.url)) {
      if (settings.followed != null) {
        explain("the application has its own, which ignores " + Settings.FOLLOW);
      }
      return false;
    }

    String user = ownUse.find(application, settings);
    if (user != null) {
      explain(user + " uses logdrive itself");
      return false;
    }

    try {
      if (Attachment.attach(settings)) {
        return true;
      }
      explain("the application has its own, with another URL");
    } catch (UnavailableException unavailable) {
      warn("logdrive delivers nothing: " + unavailable.getMessage());
    }
    return false;
  }

  /** Keeps the settings, or null for no appender, in force until the context is closed. */
  private static void request(ConfigurableApplicationContext context, Settings settings) {
    if (Attachment.overrules(settings)) {
      String effect = settings == null ? "are not sent" : "are sent with its settings";
      Attachment.warn("a process has one appender, so while this Spring context is open, the records of earlier ones " + effect);
    }
    Attachment.request(context, settings);
    releaseAtClose(context);
  }

  private static void releaseAtClose(ConfigurableApplicationContext context) {
    // The first bean is destroyed last, whereas ContextClosedEvent precedes what the others log at their end.
    if (context.getBeanFactory() instanceof DefaultSingletonBeanRegistry) {
      ((DefaultSingletonBeanRegistry) context.getBeanFactory()).registerDisposableBean(RELEASE_BEAN, () -> Attachment.release(context));
    }
  }

  private static void warnOfPlaceholders(Settings settings) {
    List<String> unresolved = settings.unresolved();
    if (!unresolved.isEmpty()) {
      Attachment.warn("an unresolved placeholder is used as plain text in " + String.join(", ", unresolved) + "; define it, or give it a default");
    }
  }

  /** Only the properties that mask apply to an appender that the application has declared. */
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
      warn("logdrive's appender in the logging configuration ignores " + String.join(", ", ignored) + ". " + advice);
    }
  }

  private static void explain(String reason) {
    warn("logdrive adds no appender, because " + reason + ". Set " + Settings.ENABLED + " to true to add one, or to false.");
  }

  /** Boot routes java.util.logging to the application's framework, whose level may hide a warning. */
  private static void warn(String message) {
    if (hidesWarnings()) {
      System.err.println(message);
    } else {
      Logger.getLogger(LogdriveListener.class.getName()).warning(message);
    }
  }

  /** Asks Boot, because java.util.logging does not know Log4j's levels. */
  private static boolean hidesWarnings() {
    try {
      LoggingSystem system = LoggingSystem.get(LogdriveListener.class.getClassLoader());
      // With Log4j, Boot does not find the root logger by its name.
      return system.getLoggerConfigurations().stream()
          .filter(logger -> logger.getName().equals(LoggingSystem.ROOT_LOGGER_NAME))
          .anyMatch(root -> root.getEffectiveLevel().compareTo(LogLevel.WARN) > 0);
    } catch (RuntimeException unknownLevel) {
      return true;
    }
  }

  /**
   * Returns whether this run is not the service's own. Spring Cloud's bootstrap context lacks the application's
   * files, so a URL from the environment would be used without its name, credentials and redaction.
   */
  private static boolean isAuxiliary(ConfigurableEnvironment environment) {
    PropertySources sources = environment.getPropertySources();
    boolean isOfSpringCloud = sources.contains("bootstrap") || sources.contains("refreshArgs");
    // The training run for the JVM's AOT cache would leave its backlog in the image.
    boolean isTraining = "onRefresh".equalsIgnoreCase(SpringProperties.getProperty("spring.context.exit"));
    return isOfSpringCloud || isTraining || Boolean.getBoolean("spring.aot.processing");
  }
}
