package io.logdrive.spring;

import io.logdrive.Severity;
import io.logdrive.internal.LoggerRoutes;
import io.logdrive.internal.Route;
import io.logdrive.internal.Routing;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.ConfigurationPropertyState;
import org.springframework.core.env.Environment;

/** Finds where the root logger's events differ from what the application's own appenders write. */
final class Differences {
  private static final Pattern STRUCTURED_ENCODER = Pattern.compile("org\\.springframework\\.boot\\.logging\\.\\w+\\.StructuredLog");
  /** The properties below {@code logging.structured.json} with which that encoder omits or changes values. */
  private static final String[] JSON_PROPERTIES = {"exclude", "include", "customizer", "stacktrace.printer"};

  private final Environment environment;
  private final int clientLevel;
  private final Set<List<String>> inspected = new HashSet<>();

  private final Set<String> masking = new TreeSet<>();
  private final Set<String> nonAdditive = new TreeSet<>();
  private final Set<String> thresholds = new TreeSet<>();
  private final Set<String> filters = new TreeSet<>();

  private Differences(Environment environment, int clientLevel) {
    this.environment = environment;
    this.clientLevel = clientLevel;
  }

  /** Returns the warning, or null if nothing differs. {@code clientLevel} is the ordinal of the lowest severity that is sent. */
  static String describe(Routing routing, Environment environment, int clientLevel) {
    Differences found = new Differences(environment, clientLevel);
    routing.loggers().forEach(found::inspect);

    List<String> sentences = new ArrayList<>();
    add(sentences, "It gets data that may be masked by %s.", found.masking, ", and by ");
    add(sentences, "It lacks the loggers with additivity=\"false\": %s.", found.nonAdditive, ", ");
    add(sentences, "It gets levels that a threshold keeps from %s.", found.thresholds, " and ");
    add(sentences, "It gets records that may be dropped by the filter %s.", found.filters, " and ");
    if (sentences.isEmpty()) {
      return null;
    }

    add(sentences, "To send what one appender writes, set " + Settings.FOLLOW + " to %s.", routing.followable(), " or ");
    sentences.add("To accept the difference, set " + Settings.FOLLOW + "=" + Settings.NONE + ".");
    return "the server's log differs from the application's own. " + String.join(" ", sentences);
  }

  private static void add(List<String> sentences, String template, Set<String> items, String separator) {
    if (!items.isEmpty()) {
      sentences.add(String.format(template, String.join(separator, items)));
    }
  }

  private void inspect(LoggerRoutes logger) {
    if (logger.routes.isEmpty() || logger.enabled.isEmpty()) {
      return;
    }
    if (logger.nonAdditive != null) {
      nonAdditive.add(logger.nonAdditive);
      return;
    }

    logger.routes.forEach(this::inspectMasking);
    for (Severity severity : logger.enabled) {
      if (severity.ordinal() >= clientLevel) {
        inspectFilters(logger.routes, severity);
      }
    }
  }

  /** A record that any appender writes belongs to the application's log. */
  private void inspectFilters(List<Route> routes, Severity severity) {
    List<Route> open = routes.stream().filter(route -> route.severities.contains(severity)).collect(Collectors.toList());
    if (open.isEmpty()) {
      routes.forEach(route -> thresholds.add(route.appender()));
    } else if (open.stream().allMatch(route -> route.filter != null)) {
      open.forEach(route -> filters.add(route.filter + " of " + route.appender()));
    }
  }

  private void inspectMasking(Route route) {
    String clause = inspected.add(route.names) ? route.masking.get() : null;
    if (clause != null && STRUCTURED_ENCODER.matcher(clause).find()) {
      String property = maskingProperty();
      clause = property == null ? null : "whose format has " + property;
    }

    if (clause != null) {
      masking.add(route.appender() + ", " + clause);
    }
  }

  /** Boot's structured encoder does not show its settings. Returns a property with which it may mask, or null. */
  private String maskingProperty() {
    for (String suffix : JSON_PROPERTIES) {
      String property = "logging.structured.json." + suffix;
      if (isSet(ConfigurationPropertyName.of(property))) {
        return property;
      }
    }

    for (String output : new String[] {"console", "file"}) {
      String property = "logging.structured.format." + output;
      boolean isClassName = environment.resolvePlaceholders("${" + property + ":}").contains(".");
      if (isClassName) {
        return "the class in " + property;
      }
    }

    String context = "logging.structured.json.context.include";
    return "false".equalsIgnoreCase(environment.getProperty(context)) ? context + "=false" : null;
  }

  /** A list's elements are the descendants of its name. */
  private boolean isSet(ConfigurationPropertyName name) {
    for (ConfigurationPropertySource source : ConfigurationPropertySources.get(environment)) {
      if (source.getConfigurationProperty(name) != null || source.containsDescendantOf(name) == ConfigurationPropertyState.PRESENT) {
        return true;
      }
    }
    return false;
  }
}
