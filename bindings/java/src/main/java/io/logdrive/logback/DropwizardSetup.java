package io.logdrive.logback;

import java.util.Arrays;
import java.util.regex.Pattern;

/** Tells whether Dropwizard is setting up logging on this thread. It announces that in no other way than the stack. */
final class DropwizardSetup {
  /** Dropwizard 3 added {@code common} to the package's name. */
  private static final String PACKAGE = "io\\.dropwizard\\.logging\\.(common\\.)?";

  private static final Pattern BOOTSTRAP = Pattern.compile(PACKAGE + "BootstrapLogging\\.bootstrap");
  private static final Pattern YAML = Pattern.compile(PACKAGE + "DefaultLoggingFactory\\.configure");

  private DropwizardSetup() {}

  /** Returns whether it is applying the {@code logging} section of its YAML file. */
  static boolean appliesYaml() {
    return isCalledBy(YAML);
  }

  /** Returns whether it is in one of the two steps that remove all earlier appenders. */
  static boolean removesAppenders() {
    return isCalledBy(BOOTSTRAP) || appliesYaml();
  }

  private static boolean isCalledBy(Pattern method) {
    StackTraceElement[] callers = new Throwable().getStackTrace();
    return Arrays.stream(callers).anyMatch(it -> method.matcher(it.getClassName() + "." + it.getMethodName()).matches());
  }
}
