package io.logdrive.internal;

import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;

/**
 * Applies the directives of {@code logdrive level} to a framework's loggers, and restores their
 * levels afterwards. Not API.
 */
public abstract class FrameworkLevels {
  /** The name that stands for the root logger. */
  protected static final String ROOT = "";

  /** By framework context, while it has overrides. Shared, so that appenders save no override. */
  private static final Map<Object, Overrides> ACTIVE = new IdentityHashMap<>();

  private final Supplier<?> contextSource;
  private Object context;
  private boolean isClosed;

  private static final class Overrides {
    final Map<FrameworkLevels, String> directives = new LinkedHashMap<>();
    final Map<String, Object> original = new HashMap<>();
    final Map<String, Object> applied = new HashMap<>();
  }

  /** The source is asked for the owner of the loggers once there is an override. */
  protected FrameworkLevels(Supplier<?> contextSource) {
    this.contextSource = contextSource;
  }

  /** Returns a logger's own level, or null if it inherits one. */
  protected abstract Object get(Object context, String name);

  /** Sets a result of {@link #get} or {@link #level}. */
  protected abstract void set(Object context, String name, Object level);

  /** Converts trace, debug, info, warn, error, fatal or off. */
  protected abstract Object level(String name);

  /** Called periodically, so that overrides outlast a reconfiguration. Empty directives revert. */
  final void apply(String directives) {
    // Outside the lock, because a framework may take its own.
    Object owner = directives.isEmpty() ? null : contextSource.get();
    synchronized (ACTIVE) {
      context = context == null ? owner : context;
      if (context == null || isClosed) {
        return;
      }
      Overrides overrides = ACTIVE.computeIfAbsent(context, unused -> new Overrides());
      if (directives.isEmpty()) {
        overrides.directives.remove(this);
      } else {
        overrides.directives.put(this, directives);
      }
      reconcile(overrides);
      if (overrides.directives.isEmpty()) {
        ACTIVE.remove(context);
      }
      context = directives.isEmpty() ? null : context;
    }
  }

  final void close() {
    synchronized (ACTIVE) {
      apply("");
      isClosed = true;
    }
  }

  private void reconcile(Overrides overrides) {
    Map<String, Object> wanted = new HashMap<>();
    overrides.directives.values().forEach(directives -> parse(directives, wanted));
    overrides.applied.forEach(
        (name, applied) -> {
          if (!Objects.equals(get(context, name), applied)) {
            // The application has set it since, and that level is the one to restore.
            overrides.original.remove(name);
          } else if (!wanted.containsKey(name)) {
            set(context, name, overrides.original.remove(name));
          }
        });
    overrides.applied.clear();
    wanted.forEach(
        (name, level) -> {
          Object current = get(context, name);
          if (!overrides.original.containsKey(name)) {
            overrides.original.put(name, current);
          }
          overrides.applied.put(name, level);
          if (!level.equals(current)) {
            set(context, name, level);
          }
        });
  }

  /** The core has validated and normalized the text. */
  private void parse(String directives, Map<String, Object> levels) {
    for (String directive : directives.split(",")) {
      int equals = directive.indexOf('=');
      if (!directive.contains("/") && !directive.contains("*")) {
        levels.put(equals < 0 ? ROOT : directive.substring(0, equals), level(directive.substring(equals + 1)));
      }
    }
  }
}
