package io.logdrive.spring;

/** Stops the start of an application whose properties are invalid. The core's message has no secrets. */
final class InvalidSettingsException extends RuntimeException {
  private static final long serialVersionUID = 1;

  InvalidSettingsException(String reason) {
    this("logdrive.url or another logdrive.* property", reason);
  }

  InvalidSettingsException(String property, String reason) {
    super(property + " cannot be used: " + reason);
  }
}
