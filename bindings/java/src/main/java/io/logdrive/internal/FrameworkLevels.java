package io.logdrive.internal;

import java.util.Arrays;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;

/** Passes the directives of {@code logdrive level} from an appender to its framework. Not API. */
public abstract class FrameworkLevels {
  /** The name that stands for the root logger. */
  public static final String ROOT = "";

  private static final List<String> LEVELS = Arrays.asList("trace", "debug", "info", "warn", "error", "fatal", "off");

  /** By framework context, while it has overrides. Shared, so that appenders save no override. */
  private static final Map<Object, Overrides> ACTIVE = new IdentityHashMap<>();

  private final Supplier<?> contextSource;
  private volatile Object context;
  private volatile boolean isClosed;

  /** The loggers of one framework context. */
  public interface Loggers {
    /** Replaces the overrides: trace, debug, info, warn, error, fatal or off, by logger name. */
    void override(Map<String, String> rules);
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

  /** Returns a monitor that {@link Loggers} needs and that the framework may hold while it stops an appender. */
  protected Object outerLock(Object context) {
    return ACTIVE;
  }

  /** Returns the name of a logger's parent, which need not exist. */
  public static String parent(String name) {
    return name.substring(0, Math.max(name.lastIndexOf('.'), 0));
  }

  /** Called periodically, so that overrides outlast a reconfiguration. Empty directives revert. */
  final void apply(String directives) {
    Object owner = context;
    if (owner == null && !directives.isEmpty()) {
      // Outside the lock, because a framework may take its own.
      context = owner = contextSource.get();
    }
    if (owner != null) {
      synchronized (outerLock(owner)) {
        synchronized (ACTIVE) {
          update(owner, isClosed ? "" : directives);
        }
      }
    }
  }

  final void close() {
    isClosed = true;
    apply("");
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
    overrides.loggers.override(rules);
    if (overrides.directives.isEmpty()) {
      ACTIVE.remove(owner);
    }
    if (directives.isEmpty()) {
      context = null;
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
      if (!name.contains("/") && !name.contains("*")) {
        String logger = name.equalsIgnoreCase("root") ? ROOT : name;
        rules.merge(logger, directive.substring(equals + 1), FrameworkLevels::lower);
      }
    }
    return rules;
  }

  private static String lower(String first, String second) {
    return LEVELS.indexOf(first) < LEVELS.indexOf(second) ? first : second;
  }
}
