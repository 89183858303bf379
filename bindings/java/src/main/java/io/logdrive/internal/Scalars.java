package io.logdrive.internal;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.Arrays;
import java.util.HashSet;
import java.util.Set;
import java.util.UUID;

/** Copies what a disabled call was given, so that formatting it runs none of the application's code. Not API. */
public final class Scalars {
  /** Of a throwable with its causes and suppressed ones. It also ends a cycle. */
  private static final int THROWABLES_MAX = 16;

  private static final Set<Class<?>> CLASSES =
      new HashSet<>(
          Arrays.asList(
              String.class, Boolean.class, Character.class, Byte.class, Short.class, Integer.class, Long.class, Float.class,
              Double.class, BigDecimal.class, BigInteger.class, UUID.class, StringBuilder.class, Duration.class, Instant.class,
              LocalDate.class, LocalDateTime.class, LocalTime.class, OffsetDateTime.class, ZonedDateTime.class));

  private static final String[] THROWABLE_METHODS = {
    "getMessage", "getLocalizedMessage", "toString", "getCause", "getStackTrace", "hashCode"
  };

  // The values are JDK objects, because others would retain this class loader.
  private static final ClassValue<Boolean> IS_INERT =
      new ClassValue<Boolean>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
          try {
            if (Throwable.class.isAssignableFrom(type)) {
              return ThrownChain.inherits(type, NullPointerException.class, THROWABLE_METHODS);
            }
            boolean isPlainEnum = Enum.class.isAssignableFrom(type) && type.getMethod("toString").getDeclaringClass() == Enum.class;
            return isPlainEnum || CLASSES.contains(type);
          } catch (NoSuchMethodException | SecurityException | LinkageError unknown) {
            return false;
          }
        }
      };

  /** Stands for a throwable whose own methods would have to run. The message is its class. */
  private static final class Unread extends Throwable {
    private static final long serialVersionUID = 1;

    Unread(Throwable original) {
      super(original.getClass().getName(), null, false, false);
    }
  }

  private Scalars() {}

  /** Returns a scalar itself, and for any other object its type, as in {@code <shop.Order>}. */
  public static Object of(Object value) {
    boolean isScalar = value == null || value instanceof String || !(value instanceof Throwable) && IS_INERT.get(value.getClass());
    return isScalar ? value : "<" + value.getClass().getTypeName() + ">";
  }

  /** Copies the arguments of a call, which may be null. The last one remains a throwable if it is one. */
  public static Object[] ofArguments(Object[] arguments) {
    if (arguments == null) {
      return null;
    }
    Object[] copy = new Object[arguments.length];
    for (int at = 0; at < copy.length; at++) {
      boolean isThrown = at == copy.length - 1 && arguments[at] instanceof Throwable;
      copy[at] = isThrown ? ofThrown((Throwable) arguments[at]) : of(arguments[at]);
    }
    return copy;
  }

  /** Returns {@code thrown}, which may be null, or one that names its class. */
  public static Throwable ofThrown(Throwable thrown) {
    return thrown == null || remaining(thrown, THROWABLES_MAX) >= 0 ? thrown : new Unread(thrown);
  }

  /** Counts the throwables down from {@code budget}. Negative if there are more, or one has methods of its own. */
  private static int remaining(Throwable thrown, int budget) {
    if (budget <= 0 || !IS_INERT.get(thrown.getClass())) {
      return -1;
    }
    int left = budget - 1;
    for (Throwable suppressed : thrown.getSuppressed()) {
      left = remaining(suppressed, left);
    }
    return thrown.getCause() == null ? left : remaining(thrown.getCause(), left);
  }
}
