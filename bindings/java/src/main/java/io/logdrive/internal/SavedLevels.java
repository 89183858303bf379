package io.logdrive.internal;

import static io.logdrive.internal.FrameworkLevels.ROOT;
import static io.logdrive.internal.FrameworkLevels.parent;

import java.lang.ref.WeakReference;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Function;

/**
 * Applies temporary rules to the levels of loggers, and restores those of the application. A logger
 * whose level the application sets meanwhile keeps it until the rules change. Not API.
 *
 * @param <T> the framework's logger
 * @param <L> its level; null stands for an inherited one
 */
public abstract class SavedLevels<T, L> {
  private final Function<String, L> byName;
  private final Comparator<L> strictness;
  private final Map<String, Saved> saved = new HashMap<>();

  private final class Saved {
    final WeakReference<T> logger;
    /** The application's latest level. */
    L own;
    /** The level that was last seen or set. Any other is a change by the application. */
    L expected;

    boolean isOverruled;

    Saved(T logger, L level) {
      this.logger = new WeakReference<>(logger);
      own = level;
      expected = level;
    }
  }

  /** {@code byName} converts the level of a rule. */
  protected SavedLevels(Function<String, L> byName, Comparator<L> strictness) {
    this.byName = byName;
    this.strictness = strictness;
  }

  /** Returns a logger's own level. */
  protected abstract L get(T logger);

  /** Sets a logger's own level. */
  protected abstract void set(T logger, L level);

  /** Returns the level with which the framework creates a logger. */
  protected L initial(String name) {
    return null;
  }

  /** See {@link FrameworkLevels.Loggers#override}. No two names may stand for one logger. */
  public final String override(Map<String, T> loggers, Map<String, String> rules, boolean mayRaise, boolean isNew) {
    saved.entrySet().removeIf(entry -> !loggers.containsKey(entry.getKey()) || loggers.get(entry.getKey()) != entry.getValue().logger.get());
    loggers.forEach((name, logger) -> observe(name, logger, isNew));
    String overruled = null;
    for (Map.Entry<String, Saved> each : saved.entrySet()) {
      String name = each.getKey();
      Saved entry = each.getValue();
      L temporary = entry.isOverruled ? null : temporary(name, entry.own, rules, mayRaise);
      L wanted = temporary == null ? entry.own : temporary;
      if (wanted != entry.expected) {
        entry.expected = wanted;
        set(loggers.get(name), wanted);
      }
      if (entry.isOverruled && rules.containsKey(name)) {
        overruled = name;
      }
    }
    return overruled;
  }

  private void observe(String name, T logger, boolean isNew) {
    Saved entry = saved.computeIfAbsent(name, unused -> new Saved(logger, initial(name)));
    L current = get(logger);
    if (current != entry.expected) {
      entry.own = current;
      entry.expected = current;
      entry.isOverruled = true;
    }
    entry.isOverruled &= !isNew;
  }

  /** Returns the level that a known logger would have without the rules. */
  public final L own(String name) {
    return saved.get(name).own;
  }

  /** Returns the level that the rules give a logger whose own level is {@code own}, or null. */
  public final L temporary(String name, L own, Map<String, String> rules, boolean mayRaise) {
    String rule = rules.get(name);
    boolean isNamed = rule != null || own == null;
    if (rule == null && own == null) {
      rule = ruleOfMissingAncestor(name, rules);
    } else if (rule == null && !own.equals(byName.apply(FrameworkLevels.OFF))) {
      rule = nearestRule(name, rules);
    }
    if (rule == null) {
      return null;
    }
    L level = byName.apply(rule);
    L effective = own == null ? inherited(name) : own;
    return isNamed && mayRaise || effective == null || strictness.compare(level, effective) < 0 ? level : null;
  }

  private static String nearestRule(String name, Map<String, String> rules) {
    while (!rules.containsKey(name) && !name.equals(ROOT)) {
      name = parent(name);
    }
    return rules.get(name);
  }

  private String ruleOfMissingAncestor(String name, Map<String, String> rules) {
    for (String above = parent(name); !above.equals(ROOT) && !saved.containsKey(above); above = parent(above)) {
      if (rules.containsKey(above)) {
        return rules.get(above);
      }
    }
    return null;
  }

  private L inherited(String name) {
    L level = null;
    while (level == null && !name.equals(ROOT)) {
      name = parent(name);
      level = saved.containsKey(name) ? own(name) : null;
    }
    return level;
  }
}
