package io.logdrive.spring;

import io.logdrive.internal.DeclaredRedaction;
import io.logdrive.internal.MissingUrl;
import java.util.Map;
import org.springframework.boot.context.event.ApplicationEnvironmentPreparedEvent;
import org.springframework.boot.context.logging.LoggingApplicationListener;
import org.springframework.context.ApplicationListener;
import org.springframework.core.Ordered;

/**
 * Applies {@code logdrive.redact} and {@code logdrive.redact.detect} to the appenders in the application's logging
 * configuration, and keeps one without a URL from being {@linkplain MissingUrl#setError replaced}. Boot finds it in
 * {@code spring.factories}.
 */
public final class RedactionListener implements ApplicationListener<ApplicationEnvironmentPreparedEvent>, Ordered {
  /** Called by Spring Boot. */
  public RedactionListener() {}

  /** After Boot has read the properties, and before it configures logging. */
  @Override
  public int getOrder() {
    return LoggingApplicationListener.DEFAULT_ORDER - 1;
  }

  @Override
  public void onApplicationEvent(ApplicationEnvironmentPreparedEvent event) {
    MissingUrl.setError(Settings.of(event.getEnvironment()) != null);

    Map<String, String> options = Settings.redaction(event.getEnvironment());
    // A context without them, such as Spring Cloud's, shares the appenders of the one that has them.
    if (!options.isEmpty()) {
      DeclaredRedaction.set(options);
    }
  }
}
