package io.logdrive.internal;

import java.util.HashMap;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.function.Function;

/**
 * Replaces the levels of loggers, and restores those of the application. Not API.
 *
 * @param <T> the framework's logger
 * @param <L> its level; null stands for an inherited one
 */
public final class SavedLevels<T, L> {
  private final Function<T, L> getter;
  private final BiConsumer<T, L> setter;
  private final Map<String, Saved> saved = new HashMap<>();

  private final class Saved {
    /** Also keeps java.util.logging from forgetting the logger and its level. */
    final T logger;
    L original;
    L applied;

    Saved(T logger) {
      this.logger = logger;
    }

    /** A level that the application has set since is the one to restore. */
    L own() {
      L current = getter.apply(logger);
      return current != null && current.equals(applied) ? original : current;
    }

    void set(L level) {
      if (level != getter.apply(logger)) {
        setter.accept(logger, level);
      }
    }
  }

  /** The functions access a logger's own level. */
  public SavedLevels(Function<T, L> getter, BiConsumer<T, L> setter) {
    this.getter = getter;
    this.setter = setter;
  }

  /** Returns the level that a logger would have without an override. */
  public L own(String name, T logger) {
    return saved.containsKey(name) ? saved.get(name).own() : getter.apply(logger);
  }

  /** Returns the level that a logger would have or inherit without an override, or null. */
  public L inherited(String name, Map<String, T> loggers) {
    while (true) {
      L level = loggers.containsKey(name) ? own(name, loggers.get(name)) : null;
      if (level != null || name.equals(FrameworkLevels.ROOT)) {
        return level;
      }
      name = FrameworkLevels.parent(name);
    }
  }

  /** Sets these levels and restores all others. No two names may stand for one logger. */
  public void replace(Map<String, L> levels, Function<String, T> loggers) {
    levels.forEach(
        (name, level) -> {
          Saved entry = saved.computeIfAbsent(name, unused -> new Saved(loggers.apply(name)));
          entry.original = entry.own();
          entry.applied = level;
          entry.set(level);
        });
    saved.forEach(
        (name, entry) -> {
          if (!levels.containsKey(name)) {
            entry.set(entry.own());
          }
        });
    saved.keySet().retainAll(levels.keySet());
  }
}
