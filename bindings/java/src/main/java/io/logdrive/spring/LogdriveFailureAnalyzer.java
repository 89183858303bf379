package io.logdrive.spring;

import org.springframework.boot.diagnostics.FailureAnalysis;
import org.springframework.boot.diagnostics.FailureAnalyzer;

/** Reports an invalid {@code logdrive.*} property without a stack trace. Boot finds it in {@code spring.factories}. */
public final class LogdriveFailureAnalyzer implements FailureAnalyzer {
  private static final String ACTION =
      "Correct that property, or its environment variable. To start without logdrive, set " + Settings.ENABLED + "=false.";

  /** Called by Spring Boot. */
  public LogdriveFailureAnalyzer() {}

  @Override
  public FailureAnalysis analyze(Throwable failure) {
    return failure instanceof InvalidSettingsException ? new FailureAnalysis(failure.getMessage(), ACTION, failure) : null;
  }
}
