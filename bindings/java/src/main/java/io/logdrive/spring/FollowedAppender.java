package io.logdrive.spring;

import io.logdrive.internal.LoggerRoutes;
import io.logdrive.internal.Route;
import io.logdrive.internal.Routing;
import java.util.HashSet;
import java.util.Set;

/** Finds the appender that {@code logging.logdrive.follow} names. */
final class FollowedAppender {
  private FollowedAppender() {}

  /**
   * Returns its exact name. Boot's console is CONSOLE in Logback and Console in Log4j, so case matters only if
   * two appenders would match. A wrapper stands for its only appender, if that gets no other events.
   *
   * @throws InvalidSettingsException if there is none, because the root logger's events might not be masked
   */
  static String find(Routing routing, String name) {
    Set<String> followable = routing.followable();
    if (followable.contains(name)) {
      return name;
    }

    Set<String> matches = new HashSet<>();
    Set<String> reachedOtherwise = new HashSet<>();
    followable.stream().filter(name::equalsIgnoreCase).forEach(matches::add);
    for (LoggerRoutes logger : routing.loggers()) {
      for (Route route : logger.routes) {
        Set<String> group = route.names.stream().anyMatch(name::equalsIgnoreCase) ? matches : reachedOtherwise;
        group.add(route.appender());
      }
    }

    String match = matches.size() == 1 ? matches.iterator().next() : null;
    if (match != null && followable.contains(match) && !reachedOtherwise.contains(match)) {
      return match;
    }

    String choices = followable.isEmpty() ? "there is none, so declare a LogdriveAppender in your XML instead" : "use " + String.join(" or ", followable);
    String problem = "`" + name + "` is not an appender in use that passes its events unchanged to an encoder or a layout";
    throw new InvalidSettingsException(Settings.FOLLOW, problem + "; " + choices);
  }
}
