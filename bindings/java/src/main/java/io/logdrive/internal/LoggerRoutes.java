package io.logdrive.internal;

import io.logdrive.Severity;
import java.util.ArrayList;
import java.util.EnumSet;
import java.util.List;
import java.util.Set;

/** Where the events of one logger go, apart from logdrive's appenders. Not API. */
public final class LoggerRoutes {
  public final String name;
  /** The severities that the logger's level enables. */
  public final Set<Severity> enabled = EnumSet.noneOf(Severity.class);
  /** Includes those of the ancestors that get its events. */
  public final List<Route> routes = new ArrayList<>();
  /** The non-additive logger that keeps its events from the root logger, or null. */
  public String nonAdditive;

  public LoggerRoutes(String name) {
    this.name = name;
  }
}
