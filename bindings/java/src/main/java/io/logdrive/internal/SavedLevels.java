package io.logdrive.internal;

import static io.logdrive.internal.FrameworkLevels.ROOT;
import static io.logdrive.internal.FrameworkLevels.parent;

import io.logdrive.LevelRules;
import java.lang.ref.WeakReference;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Function;
import java.util.function.ToIntFunction;

/**
 * Remembers the application's levels, and sets those that the core decides. Not API.
 *
 * @param <T> the framework's logger
 * @param <L> its level; null stands for an inherited one
 */
public abstract class SavedLevels<T, L> {
  private final ToIntFunction<L> number;
  private final int[] scale;
  private final Map<Integer, L> byNumber = new HashMap<>();
  private final Map<String, Saved> saved = new HashMap<>();

  private final class Saved extends LevelRules.Entry {
    final WeakReference<T> logger;
    /** The application's latest level. */
    L own;
    /** The level that was last seen or set. Any other is a change by the application. */
    L expected;

    Saved(T logger, L level) {
      this.logger = new WeakReference<>(logger);
      own = level;
      expected = level;
    }
  }

  /** {@code byName} converts the level of a rule. A more verbose level has a lower {@code number}. */
  protected SavedLevels(Function<String, L> byName, ToIntFunction<L> number) {
    this.number = number;
    scale = FrameworkLevels.LEVELS.stream().map(byName).mapToInt(number).toArray();
    for (int at = 0; at < scale.length; at++) {
      byNumber.put(scale[at], byName.apply(FrameworkLevels.LEVELS.get(at)));
    }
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
  public final String override(Map<String, T> loggers, LevelRules rules, boolean mayRaise, boolean isNew) {
    saved.entrySet().removeIf(entry -> isGone(entry.getKey(), entry.getValue(), loggers));
    loggers.forEach(this::observe);
    saved.forEach((name, entry) -> describe(entry, name, entry.own));
    rules.decide(saved.values(), scale, mayRaise, isNew);

    String overruled = null;
    for (Saved entry : saved.values()) {
      L wanted = byNumber.getOrDefault(entry.temporary, entry.own);
      if (wanted != entry.expected) {
        entry.expected = wanted;
        set(loggers.get(entry.name), wanted);
      }
      if (entry.isOverruled && rules.levels.containsKey(entry.name)) {
        overruled = entry.name;
      }
    }
    return overruled;
  }

  private boolean isGone(String name, Saved entry, Map<String, T> loggers) {
    return !loggers.containsKey(name) || loggers.get(name) != entry.logger.get();
  }

  private void observe(String name, T logger) {
    Saved entry = saved.computeIfAbsent(name, unused -> new Saved(logger, initial(name)));
    L current = get(logger);
    entry.isChanged = current != entry.expected;
    if (entry.isChanged) {
      entry.own = current;
      entry.expected = current;
    }
  }

  /** Returns the level that a known logger would have without the rules. */
  public final L own(String name) {
    return saved.get(name).own;
  }

  /** Returns the level that new rules give a logger whose own level is {@code own}, or null. */
  public final L temporary(String name, L own, LevelRules rules, boolean mayRaise) {
    LevelRules.Entry entry = new LevelRules.Entry();
    describe(entry, name, own);
    rules.decide(Collections.singleton(entry), scale, mayRaise, true);
    return byNumber.get(entry.temporary);
  }

  private void describe(LevelRules.Entry entry, String name, L own) {
    entry.name = name;
    entry.parent = own == null ? existingAncestor(name) : null;

    L level = own;
    while (level == null && !name.equals(ROOT)) {
      name = existingAncestor(name);
      level = saved.containsKey(name) ? own(name) : null;
    }
    entry.effective = level == null ? Integer.MAX_VALUE : number.applyAsInt(level);
  }

  private String existingAncestor(String name) {
    String above = parent(name);
    while (!above.equals(ROOT) && !saved.containsKey(above)) {
      above = parent(above);
    }
    return above;
  }
}
