package io.logdrive.spring;

/** Says why no appender can be added. The application starts without one. */
final class UnavailableException extends RuntimeException {
  private static final long serialVersionUID = 1;

  UnavailableException(String reason) {
    super(reason);
  }
}
