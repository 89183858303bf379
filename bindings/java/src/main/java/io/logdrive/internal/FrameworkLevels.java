package io.logdrive.internal;

import io.logdrive.Lease;
import io.logdrive.LevelRules;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/** Connects an appender to its framework's levels, for {@code logdrive level} and the flight recorder. Not API. */
public abstract class FrameworkLevels {
  /** The name that stands for the root logger. */
  public static final String ROOT = "";

  /** The level that enables nothing. */
  public static final String OFF = "off";

  static final List<String> LEVELS = Arrays.asList("trace", "debug", "info", "warn", "error", "fatal", OFF);
  private static final String REMEDY = "; to overrule that, reset the level and set it again";
  private static final String RELOADED = "the application has since reloaded its configuration" + REMEDY;

  /** By framework context, while it has overrides. Shared, so that appenders save no override. */
  private static final Map<Object, Overrides> ACTIVE = new IdentityHashMap<>();

  /**
   * By {@link #reloadable}, the latest directives that arrived while it was running. A reload ends them.
   * Those that a process starts with are not here, because Spring Boot reloads during its startup.
   */
  private static final Map<Object, String> RECEIVED = new WeakHashMap<>();

  private final Supplier<?> contextSource;
  private volatile Object context;
  private volatile boolean isClosed;
  private volatile Lease lease;
  /** The directives that were in force when the appender started, for as long as they are. */
  private volatile String inherited = "";
  /** Whether a reload has ended the inherited directives. */
  private volatile boolean isReloaded;
  /** Whether the framework itself passes the recorder's calls on. Guarded by {@link #ACTIVE}. */
  private boolean isExplicit;

  /** The loggers of one framework context. */
  public interface Loggers {
    /**
     * Replaces the overrides. The arguments are those of {@link LevelRules#decide}.
     *
     * @return a named logger whose level the application has set since, or null
     */
    String override(LevelRules rules, boolean mayRaise, boolean isNew);
  }

  private static final class Overrides {
    final Map<FrameworkLevels, String> directives = new LinkedHashMap<>();
    final Loggers loggers;
    /** The rules of the latest poll. */
    Map<String, String> polled;

    Overrides(Loggers loggers) {
      this.loggers = loggers;
    }
  }

  /** The source is asked for the owner of the loggers once there is an override or a recorder. */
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

  /** Returns whether it is certain that no logger passes its events to the appender. */
  protected boolean isUnused(Object context) {
    return false;
  }

  final boolean isUnused() {
    return isUnused(contextSource.get());
  }

  /** Returns whether this level is enabled on a logger whose events may reach the appender. */
  protected abstract boolean enables(Object context, String level);

  /**
   * Passes the disabled calls from this level up to the flight recorder. {@link #OFF} ends that.
   *
   * @return a clause that says what is missed or changed, or null
   */
  protected abstract String capture(Object context, String level);

  /** Runs {@code task} once the framework is configured, and before its next log call if possible. */
  protected abstract void whenConfigured(Runnable task);

  /** Returns a monitor that {@link Loggers} needs and that the framework may hold while it stops an appender. */
  protected Object outerLock(Object context) {
    return ACTIVE;
  }

  /** Returns the object that a context has in common with the one that replaces it in a reload. */
  protected Object reloadable(Object context) {
    return context;
  }

  /** Returns the name of a logger's parent, which need not exist. */
  public static String parent(String name) {
    return name.substring(0, Math.max(name.lastIndexOf('.'), 0));
  }

  final void begin(Lease given) {
    lease = given;
    inherited = given.levelOverride();
    if (inherited.isEmpty() && recorder().equals(OFF)) {
      return;
    }

    Object owner = contextSource.get();
    context = owner;
    synchronized (ACTIVE) {
      isReloaded = inherited.equals(RECEIVED.get(reloadable(owner))) && !ACTIVE.containsKey(owner);
    }
    whenConfigured(() -> change(isReloaded ? "" : inherited, false));
  }

  /** Called periodically, so that later loggers follow too. Empty directives revert. */
  final void apply(String directives) {
    if (!directives.equals(inherited)) {
      inherited = "";
      isReloaded = false;
    }

    String finding = change(isReloaded ? "" : directives, true);
    Object owner = context;
    if (owner == null || directives.isEmpty()) {
      lease.reportObstacle(isReloaded ? RELOADED : finding);
      return;
    }

    Map<String, String> rules = new LevelRules(Collections.singleton(directives)).levels;
    Collection<String> names = loggerNames(owner);
    String obstacle = isReloaded ? RELOADED : finding;
    if (obstacle == null && !lowest(rules).equals(OFF)) {
      obstacle = obstacle(owner, lowest(rules));
    }
    lease.reportObstacle(obstacle == null ? unreachable(owner, rules, names) : obstacle);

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
    change("", true);
  }

  private String recorder() {
    return LEVELS.get(lease.recorderLevel());
  }

  private static boolean isWithin(String name, String ancestor) {
    return name.startsWith(ancestor) && (name.length() == ancestor.length() || ".$".indexOf(name.charAt(ancestor.length())) >= 0);
  }

  /** Returns what overrules the directives, or without any, the result of {@link #capture}. */
  private String change(String directives, boolean isPoll) {
    boolean isNeeded = !isClosed && (!directives.isEmpty() || !recorder().equals(OFF));
    Object owner = context;
    if (owner == null && isNeeded) {
      // Outside the lock, because a framework may take its own.
      owner = contextSource.get();
      context = owner;
    }
    if (owner == null) {
      return null;
    }

    synchronized (outerLock(owner)) {
      synchronized (ACTIVE) {
        // A temporary level is not the application's.
        if (!ACTIVE.containsKey(owner)) {
          isExplicit = !recorder().equals(OFF) && LevelRules.isRecorderExplicit(lease, enables(owner, recorder()));
        }

        String overruled = update(owner, isClosed ? "" : directives, isPoll);
        String missed = capture(owner, isClosed || isExplicit ? OFF : recorder());
        if (!isNeeded) {
          context = null;
        }

        if (directives.isEmpty()) {
          return missed;
        }
        if (overruled == null) {
          return null;
        }
        return "the application has since set the level of " + (overruled.isEmpty() ? "root" : overruled) + REMEDY;
      }
    }
  }

  /** Until the first poll, the application is taken to be still setting its initial levels. */
  private String update(Object owner, String directives, boolean isPoll) {
    if (directives.isEmpty() && !ACTIVE.containsKey(owner)) {
      return null;
    }

    Overrides overrides = ACTIVE.computeIfAbsent(owner, unused -> new Overrides(loggers(owner)));
    if (directives.isEmpty()) {
      overrides.directives.remove(this);
    } else {
      overrides.directives.put(this, directives);
    }
    if (!directives.isEmpty() && inherited.isEmpty()) {
      RECEIVED.put(reloadable(owner), directives);
    }
    if (overrides.directives.isEmpty()) {
      ACTIVE.remove(owner);
    }

    LevelRules rules = new LevelRules(overrides.directives.values());
    boolean isNew = !rules.levels.equals(overrides.polled);
    if (isPoll) {
      overrides.polled = rules.levels;
    }
    boolean mayRaise = overrides.directives.keySet().stream().allMatch(each -> each.recorder().equals(OFF));
    return overrides.loggers.override(rules, mayRaise, isNew);
  }

  private static String lowest(Map<String, String> rules) {
    return LEVELS.stream().filter(rules::containsValue).findFirst().orElse(OFF);
  }
}
