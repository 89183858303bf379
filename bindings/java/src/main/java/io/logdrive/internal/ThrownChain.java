package io.logdrive.internal;

import java.io.PrintWriter;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** A throwable, its suppressed ones and its causes, in the order in which they are printed. Not API. */
public final class ThrownChain {
  private static final int COUNT_MAX = 16;
  private static final String[] METHODS = {"getLocalizedMessage", "toString", "getStackTrace", "hashCode"};

  // The values are JDK objects, because others would retain this class loader.
  private static final ClassValue<Boolean> PRINTS_AS_USUAL =
      new ClassValue<Boolean>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
          return inherits(type, Throwable.class, METHODS);
        }
      };

  /** All that decides the printed text, except for the messages. */
  final List<Object> structure = new ArrayList<>();
  /** The messages that are not null. */
  final List<String> messages = new ArrayList<>();
  /** The class name for each of those. */
  final List<String> types = new ArrayList<>();

  private final List<Throwable> members = new ArrayList<>();

  /** Returns whether a class of throwables has {@code printStackTrace}, {@code equals} and these methods from {@code base}. */
  static boolean inherits(Class<?> type, Class<?> base, String[] methods) {
    try {
      boolean inherits = type.getMethod("printStackTrace", PrintWriter.class).getDeclaringClass() == Throwable.class;
      inherits &= type.getMethod("equals", Object.class).getDeclaringClass() == Object.class;
      for (String name : methods) {
        inherits &= type.getMethod(name).getDeclaringClass().isAssignableFrom(base);
      }
      return inherits;
    } catch (NoSuchMethodException | SecurityException | LinkageError unknown) {
      return false;
    }
  }

  /** Returns whether {@link #add} can take it: it prints itself as usual, and closes no cycle. */
  public boolean admits(Throwable thrown) {
    return members.size() < COUNT_MAX && PRINTS_AS_USUAL.get(thrown.getClass()) && !members.contains(thrown);
  }

  /** {@code frames} is equal for two throwables only if their frames are. */
  public void add(Throwable thrown, String message, Object frames, int suppressed, boolean hasCause) {
    members.add(thrown);
    structure.addAll(Arrays.asList(thrown.getClass().getName(), message != null, frames, suppressed, hasCause));
    if (message != null) {
      messages.add(message);
      types.add(thrown.getClass().getName());
    }
  }

  String firstType() {
    return (String) structure.get(0);
  }

  boolean hasFirstMessage() {
    return (Boolean) structure.get(1);
  }
}
