package io.logdrive.spring;

/** Stops the start of an application whose client does not open. The core's message has no secrets. */
final class InvalidSettingsException extends RuntimeException {
  private static final long serialVersionUID = 1;

  InvalidSettingsException(String reason) {
    super("logdrive.url or another logdrive.* property cannot be used: " + reason);
  }
}
