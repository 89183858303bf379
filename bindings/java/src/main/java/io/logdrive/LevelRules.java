package io.logdrive;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;

/**
 * For adapters: the rules of {@code logdrive level}, and the levels that the core decides from them. It
 * needs the native library. Not API.
 */
public final class LevelRules {
  /** The numbers of the core's states. */
  private static final long TEMPORARY = 1;

  private static final long OVERRULED = 3;

  /** The name of each rule's level by logger name, which is empty for the root. */
  public final Map<String, String> levels = new HashMap<>();

  private final String directives;

  /** A logger. Its levels are numbers of its framework, where a lower one is more verbose. */
  public static class Entry {
    /** Empty for the root. */
    public String name;
    /** The nearest existing ancestor, or null if the logger has a level of its own. */
    public String parent;
    /** The application's effective level. */
    public int effective;
    /** Whether the application has set the level since the previous decision. */
    public boolean isChanged;
    /** Decided: whether the application's level wins over the rules. */
    public boolean isOverruled;
    /** Decided: the level to set, or null for the application's. */
    public Integer temporary;
  }

  /** Takes the directives of each client. A later client's rule replaces an earlier one's. */
  public LevelRules(Collection<String> directives) {
    this.directives = String.join("\n", directives);
    ByteBuffer reply = Native.reply(Native.levelRules(Native.utf8(this.directives)));
    while (reply.hasRemaining()) {
      String name = Native.string(reply);
      levels.put(name, Native.string(reply));
    }
  }

  /** Returns whether a client's flight recorder has its explicit form, given whether its calls are enabled. */
  public static boolean isRecorderExplicit(Lease lease, boolean isEnabled) {
    return Native.isRecorderExplicit(lease.recorderLevel(), lease.level(), isEnabled);
  }

  /**
   * Sets the decided fields of the loggers.
   *
   * @param scale the framework's levels from trace to off
   * @param mayRaise false if a flight recorder needs the calls that a rule disables
   * @param isNew whether the rules are more recent than all of the application's levels
   */
  public void decide(Collection<? extends Entry> loggers, int[] scale, boolean mayRaise, boolean isNew) {
    ByteArrayOutputStream request = new ByteArrayOutputStream();
    put(request, directives);
    put(request, mayRaise ? 1 : 0, isNew ? 1 : 0);
    put(request, scale);
    for (Entry each : loggers) {
      put(request, each.name);
      put(request, each.parent);
      put(request, each.parent == null ? 0 : 1, each.effective, each.isChanged ? 1 : 0, each.isOverruled ? 1 : 0);
    }

    ByteBuffer reply = Native.reply(Native.decideLevels(request.toByteArray()));
    for (Entry each : loggers) {
      long state = reply.getLong();
      Integer level = (int) reply.getLong();
      each.isOverruled = state == OVERRULED;
      each.temporary = state == TEMPORARY ? level : null;
    }
  }

  private static void put(ByteArrayOutputStream request, int... numbers) {
    for (int number : numbers) {
      request.write(ByteBuffer.allocate(Long.BYTES).putLong(number).array(), 0, Long.BYTES);
    }
  }

  private static void put(ByteArrayOutputStream request, String text) {
    byte[] bytes = Native.utf8(text);
    put(request, bytes.length);
    request.write(bytes, 0, bytes.length);
  }
}
