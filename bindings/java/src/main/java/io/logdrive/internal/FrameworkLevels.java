package io.logdrive.internal;

import io.logdrive.Lease;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/** Passes the directives of {@code logdrive level} from an appender to its framework. Not API. */
public abstract class FrameworkLevels {
  /** The name that stands for the root logger. */
  public static final String ROOT = "";

  private static final List<String> LEVELS = Arrays.asList("trace", "debug", "info", "warn", "error", "fatal", "off");
  private static final String OFF = "off";

  /** By framework context, while it has overrides. Shared, so that appenders save no override. */
  private static final Map<Object, Overrides> ACTIVE = new IdentityHashMap<>();

  private final Supplier<?> contextSource;
  private volatile Object context;
  private volatile boolean isClosed;
  private volatile Lease lease;

  /** The loggers of one framework context. */
  public interface Loggers {
    /**
     * Replaces the overrides: trace, debug, info, warn, error, fatal or off, by logger name. A rule
     * also lowers the levels that the application has set below that name, unless they are off.
     *
     * @param mayRaise false if a flight recorder needs the calls that a rule disables
     */
    void override(Map<String, String> rules, boolean mayRaise);
  }

  private static final class Overrides {
    final Map<FrameworkLevels, String> directives = new LinkedHashMap<>();
    final Loggers loggers;

    Overrides(Loggers loggers) {
      this.loggers = loggers;
    }
  }

  /** The source is asked for the owner of the loggers once there is an override. */
  protected FrameworkLevels(Supplier<?> contextSource) {
    this.contextSource = contextSource;
  }

  /** Called when a context gets its first override. */
  protected abstract Loggers loggers(Object context);

  /** Returns the names of the loggers that exist. */
  protected abstract Collection<String> loggerNames(Object context);

  /** Returns which filter of the appender discards events of this level, or null. */
  protected abstract String obstacle(Object context, String level);

  /** Returns whether the events of an existing logger go to an appender of logdrive, as far as is known. */
  protected boolean reachesLogdrive(Object context, String name) {
    return true;
  }

  /** Returns whether {@link #capture} has an effect. */
  protected boolean canCapture() {
    return false;
  }

  /** Returns whether no logger passes the calls of this level to the appender, even with {@link #capture}. */
  protected boolean missesCalls(Object context, String level) {
    return false;
  }

  /** Passes the disabled calls from this level up to {@link Outlet#capture}. "off" ends that. */
  protected void capture(Object context, String level) {}

  /** Returns the rule for a logger or its nearest ancestor, or null. */
  public static String nearestRule(String name, Map<String, String> rules) {
    while (!rules.containsKey(name) && !name.equals(ROOT)) {
      name = parent(name);
    }
    return rules.get(name);
  }

  /** Returns a monitor that {@link Loggers} needs and that the framework may hold while it stops an appender. */
  protected Object outerLock(Object context) {
    return ACTIVE;
  }

  /** Returns the name of a logger's parent, which need not exist. */
  public static String parent(String name) {
    return name.substring(0, Math.max(name.lastIndexOf('.'), 0));
  }

  /** The framework is still setting its levels, so the calls before the first poll are captured. */
  final void begin(Lease given) {
    lease = given;
    change("", lower(recorder(), lowest(parse(given.levelOverride()))));
  }

  /** Called periodically, so that overrides outlast a reconfiguration. Empty directives revert. */
  final void apply(String directives) {
    change(directives, recorder());
    Object owner = context;
    if (owner == null || directives.isEmpty()) {
      boolean isMissed = owner != null && !recorder().equals(OFF) && missesCalls(owner, recorder());
      lease.reportObstacle(isMissed ? "its appender is behind another; attach it to the root logger" : null);
      return;
    }
    Map<String, String> rules = parse(directives);
    Collection<String> names = loggerNames(owner);
    String filter = lowest(rules).equals(OFF) ? null : obstacle(owner, lowest(rules));
    lease.reportObstacle(filter == null ? unreachable(owner, rules, names) : filter);
    lease.noteLogger("root");
    lease.noteLogger("ROOT");
    for (String rule : rules.keySet()) {
      names.stream().filter(name -> isWithin(name, rule)).findAny().ifPresent(lease::noteLogger);
    }
  }

  /** Describes a rule whose loggers all write elsewhere, or returns null. */
  private String unreachable(Object owner, Map<String, String> rules, Collection<String> names) {
    for (String rule : rules.keySet()) {
      List<String> within = names.stream().filter(name -> isWithin(name, rule)).collect(Collectors.toList());
      boolean isApart = !rule.equals(ROOT) && !within.isEmpty() && within.stream().noneMatch(name -> reachesLogdrive(owner, name));
      // If no logger reaches it, the appender is behind one that is not known here.
      if (isApart && names.stream().anyMatch(name -> reachesLogdrive(owner, name))) {
        return "no appender of logdrive gets the events of " + rule + "; check its additivity";
      }
    }
    return null;
  }

  final void close() {
    isClosed = true;
    change("", OFF);
  }

  private String recorder() {
    return LEVELS.get(lease.recorderLevel());
  }

  private static boolean isWithin(String name, String ancestor) {
    return name.startsWith(ancestor) && (name.length() == ancestor.length() || ".$".indexOf(name.charAt(ancestor.length())) >= 0);
  }

  private void change(String directives, String captured) {
    boolean isNeeded = !directives.isEmpty() || canCapture() && !captured.equals(OFF);
    Object owner = context;
    if (owner == null && isNeeded) {
      // Outside the lock, because a framework may take its own.
      context = owner = contextSource.get();
    }
    if (owner != null) {
      synchronized (outerLock(owner)) {
        synchronized (ACTIVE) {
          update(owner, isClosed ? "" : directives);
          capture(owner, isClosed ? OFF : captured);
          if (!isNeeded) {
            context = null;
          }
        }
      }
    }
  }

  private void update(Object owner, String directives) {
    Overrides overrides = ACTIVE.computeIfAbsent(owner, unused -> new Overrides(loggers(owner)));
    if (directives.isEmpty()) {
      overrides.directives.remove(this);
    } else {
      overrides.directives.put(this, directives);
    }
    Map<String, String> rules = new HashMap<>();
    overrides.directives.values().forEach(text -> rules.putAll(parse(text)));
    overrides.loggers.override(rules, overrides.directives.keySet().stream().allMatch(each -> each.recorder().equals(OFF)));
    if (overrides.directives.isEmpty()) {
      ACTIVE.remove(owner);
    }
  }

  /**
   * The core has validated and normalized the text. Of the default level and a rule for {@code root},
   * the lower one applies, and the core filters the rest.
   */
  private static Map<String, String> parse(String directives) {
    Map<String, String> rules = new HashMap<>();
    for (String directive : directives.split(",")) {
      int equals = directive.indexOf('=');
      String name = equals < 0 ? ROOT : directive.substring(0, equals);
      if (!directive.isEmpty() && !name.contains("/") && !name.contains("*")) {
        String logger = name.equalsIgnoreCase("root") ? ROOT : name;
        rules.merge(logger, directive.substring(equals + 1), FrameworkLevels::lower);
      }
    }
    return rules;
  }

  private static String lowest(Map<String, String> rules) {
    return rules.values().stream().reduce(OFF, FrameworkLevels::lower);
  }

  private static String lower(String first, String second) {
    return LEVELS.indexOf(first) < LEVELS.indexOf(second) ? first : second;
  }
}
