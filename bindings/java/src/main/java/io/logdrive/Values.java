package io.logdrive;

import io.logdrive.internal.Texts;
import java.lang.reflect.Array;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.Collection;
import java.util.Iterator;
import java.util.Map;
import java.util.stream.IntStream;

/**
 * Converts objects to fields, with the limits and markers of the core's {@code FieldsBuf}.
 *
 * <p>{@code format=text} and {@code json} send a value's {@code toString()}. Typed formats convert
 * each value and nested member separately:
 *
 * <ul>
 *   <li>{@code null}, {@code Boolean}, {@code byte[]}: Null, boolean, bytes.
 *   <li>{@code Number}: A number, or a string if 64 bits would lose digits.
 *   <li>{@code Map}; {@code Collection}, array: A map; an array. Truncated at 75% of
 *       {@code record.bytes_max}.
 *   <li>{@code char[]} and anything else: {@code toString()}.
 * </ul>
 */
final class Values {
  private static final int DEPTH_MAX = 32;
  /** Parsing takes quadratic time, so a longer number stays a string. */
  private static final int NUMBER_CHARS_MAX = 64;

  private static final int DISCARDED_BYTES_PER_CHARGE = 256;
  private static final String TRUNCATED = "[truncated]";

  private final Fields out;
  /** The length of {@code out} at which the attribute's budget is used up. */
  private int limit;
  /** The containers being written, outermost first. */
  private final Object[] ancestors = new Object[DEPTH_MAX];

  private boolean isFull;

  private Values(Fields out, int budget) {
    this.out = out;
    limit = out.length + budget;
  }

  /**
   * Other iterables are not expanded: they may be infinite or, like a path, contain themselves. Nor
   * is a {@code char[]}, which often holds a password.
   */
  static boolean isNested(Object value) {
    return value instanceof Map
        || value instanceof Collection
        || value != null && value.getClass().isArray() && !(value instanceof byte[] || value instanceof char[]);
  }

  /** Completes a field with a map, collection or array of about {@code budget} bytes at most. */
  static void endNested(Fields out, int field, Object value, int budget) {
    new Values(out, budget).container(field, value, 0);
  }

  /** Completes a field with a scalar, or with the string form of any other object. */
  static void endScalar(Fields out, int field, Object value) {
    if (value == null) {
      out.end(field, Fields.NULL);
    } else if (value instanceof Boolean) {
      out.endBoolean(field, (Boolean) value);
    } else if (isInteger(value)) {
      out.endNumber(field, Fields.SIGNED, ((Number) value).longValue());
    } else if (value instanceof Double) {
      out.endDouble(field, (Double) value);
    } else if (value instanceof Float) {
      // Widening would turn 0.1f into 0.10000000149011612.
      out.endDouble(field, Double.parseDouble(value.toString()));
    } else if (value instanceof byte[]) {
      out.append((byte[]) value, 0, Math.min(((byte[]) value).length, 2 * Texts.CLIP_LENGTH));
      out.end(field, Fields.BYTES);
    } else {
      String text = Texts.of(value);
      boolean mayBeDecimal = value instanceof Number && text.length() <= NUMBER_CHARS_MAX;
      boolean isWritten = mayBeDecimal && endDecimal(out, field, text);
      if (!isWritten) {
        out.endString(field, text);
      }
    }
  }

  static boolean isInteger(Object value) {
    return value instanceof Integer || value instanceof Long || value instanceof Short || value instanceof Byte;
  }

  /** Returns false, and writes nothing, unless a 64-bit number keeps all the digits. */
  private static boolean endDecimal(Fields out, int field, String text) {
    BigDecimal decimal;
    try {
      decimal = new BigDecimal(text);
    } catch (NumberFormatException notDecimal) {
      return false;
    }

    if (decimal.scale() == 0) {
      BigInteger integer = decimal.unscaledValue();
      boolean isSigned = integer.bitLength() < Long.SIZE;
      boolean fits = isSigned || integer.signum() > 0 && integer.bitLength() == Long.SIZE;
      if (fits) {
        out.endNumber(field, isSigned ? Fields.SIGNED : Fields.UNSIGNED, integer.longValue());
      }
      return fits;
    }

    double rounded = Double.parseDouble(text);
    boolean fits = Double.isFinite(rounded) && BigDecimal.valueOf(rounded).compareTo(decimal) == 0;
    if (fits) {
      out.endDouble(field, rounded);
    }
    return fits;
  }

  private void container(int field, Object value, int depth) {
    boolean isMap = value instanceof Map;
    ancestors[depth] = value;

    int completed = out.length;
    try {
      Iterator<?> members = members(value);
      while (!isFull && members.hasNext()) {
        Object member = members.next();
        int inner = out.begin(isMap ? Texts.of(((Map.Entry<?, ?>) member).getKey()) : "");
        if (out.length + Long.BYTES > limit) {
          isFull = true;
          truncate(completed, isMap, TRUNCATED);
        } else {
          member(inner, isMap ? ((Map.Entry<?, ?>) member).getValue() : member, depth + 1);
        }
        completed = out.length;
      }
    } catch (Throwable thrown) {
      // A concurrent modification or an unloaded lazy collection. The type must not change.
      truncate(completed, isMap, Texts.named(value, thrown));
    }

    out.end(field, isMap ? Fields.MAP : Fields.ARRAY);
  }

  private void truncate(int length, boolean isMap, String marker) {
    out.length = length;
    out.endString(out.begin(isMap ? "_truncated" : ""), marker);
  }

  private void member(int field, Object value, int depth) {
    if (!isNested(value)) {
      endScalar(out, field, value);
      if (out.length > limit) {
        // Charging a part of what was discarded bounds the time that many huge members take.
        limit -= (out.length - field) / DISCARDED_BYTES_PER_CHARGE;
        out.replace(field, TRUNCATED);
      }
    } else if (isAncestor(value, depth)) {
      out.endString(field, "[circular]");
    } else if (depth == DEPTH_MAX) {
      out.endString(field, TRUNCATED);
    } else {
      container(field, value, depth);
    }
  }

  private boolean isAncestor(Object value, int depth) {
    for (int level = 0; level < depth; level++) {
      if (ancestors[level] == value) {
        return true;
      }
    }
    return false;
  }

  private static Iterator<?> members(Object container) {
    if (container instanceof Map) {
      return ((Map<?, ?>) container).entrySet().iterator();
    }
    if (container instanceof Collection) {
      return ((Collection<?>) container).iterator();
    }
    return IntStream.range(0, Array.getLength(container)).mapToObj(at -> Array.get(container, at)).iterator();
  }
}
