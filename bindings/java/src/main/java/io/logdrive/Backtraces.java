package io.logdrive;

import java.util.Arrays;

/**
 * For adapters: identifies a throwable's frames without {@code getStackTrace}, which takes microseconds.
 *
 * <p>HotSpot keeps the frames in nested arrays until they are first asked for. Their hash stands for the
 * frames, if a test shows that this JVM works that way. It needs the native library.
 */
public final class Backtraces {
  private static final long MULTIPLIER = 0x9e3779b97f4a7c15L;
  /** More than the arrays of the deepest usual trace, which are chained. */
  private static final int DEPTH_MAX = 256;
  /** More frames than fit one of those arrays. */
  private static final int PROBE_DEPTH = 40;

  private static final long UNKNOWN = 0;
  private static final Backtraces OF_JVM = new Backtraces(Native.backtraceField(Throwable.class), Native.stackTraceField(Throwable.class));

  private final long backtraceField;
  private final long stackTraceField;
  /** What a throwable holds until its frames are read or replaced. Null if hashes cannot be used. */
  private final Object unassigned;

  @SuppressWarnings("serial")
  private static final class Frameless extends Throwable {
    @Override
    public Throwable fillInStackTrace() {
      return this;
    }
  }

  /** A field is 0 if the JVM lacks it. */
  Backtraces(long backtraceField, long stackTraceField) {
    this.backtraceField = backtraceField;
    this.stackTraceField = stackTraceField;
    boolean isUsable = backtraceField != 0 && stackTraceField != 0 && tellsFramesApart();
    unassigned = isUsable ? Native.readField(new Frameless(), stackTraceField) : null;
  }

  /** Returns a value that is equal for two throwables only if their frames are. */
  public static Object of(Throwable thrown) {
    return OF_JVM.identify(thrown);
  }

  Object identify(Throwable thrown) {
    boolean isUnread = unassigned != null && Native.readField(thrown, stackTraceField) == unassigned;
    long hash = isUnread ? hash(thrown) : UNKNOWN;
    return hash == UNKNOWN ? Arrays.asList(thrown.getStackTrace()) : (Object) hash;
  }

  private boolean tellsFramesApart() {
    long[] hashes = new long[2];
    for (int at = 0; at < hashes.length; at++) {
      hashes[at] = hash(nested(PROBE_DEPTH));
    }
    return hashes[0] != UNKNOWN && hashes[0] == hashes[1] && hashes[0] != hash(nested(PROBE_DEPTH));
  }

  private static Throwable nested(int depth) {
    return depth == 0 ? new Throwable() : nested(depth - 1);
  }

  private long hash(Throwable thrown) {
    Object backtrace = Native.readField(thrown, backtraceField);
    return backtrace instanceof Object[] ? add(1, (Object[]) backtrace, DEPTH_MAX) : UNKNOWN;
  }

  /** Keeps no class, so that none outlives its application. */
  private static long add(long start, Object[] parts, int depth) {
    long hash = start;
    for (int at = 0; at < parts.length && hash != UNKNOWN; at++) {
      Object part = parts[at];
      if (part == null || part instanceof Class) {
        hash = mix(hash, System.identityHashCode(part));
      } else if (part instanceof Object[]) {
        hash = depth == 0 ? UNKNOWN : add(hash, (Object[]) part, depth - 1);
      } else {
        hash = addNumbers(hash, part);
      }
    }
    return hash;
  }

  private static long addNumbers(long start, Object array) {
    long hash = start;
    if (array instanceof long[]) {
      for (long number : (long[]) array) {
        hash = mix(hash, number);
      }
    } else if (array instanceof int[]) {
      for (int number : (int[]) array) {
        hash = mix(hash, number);
      }
    } else if (array instanceof short[]) {
      for (short number : (short[]) array) {
        hash = mix(hash, number);
      }
    } else {
      return UNKNOWN;
    }
    return hash;
  }

  private static long mix(long hash, long number) {
    return (Long.rotateLeft(hash, Integer.SIZE - 1) ^ number) * MULTIPLIER;
  }
}
