package io.logdrive.logback;

import io.logdrive.internal.Masking;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.slf4j.Marker;
import org.slf4j.helpers.BasicMarker;
import org.slf4j.helpers.BasicMarkerFactory;

/** Copies the markers and structured arguments of logstash-logback-encoder with their listed fields masked. */
final class MaskedMarkers {
  private MaskedMarkers() {}

  /** Returns {@code source} itself if it has nothing to mask, or cannot be copied. */
  static Object of(Object source, Masking masking) {
    return mask(source, masking, 0);
  }

  private static Object mask(Object source, Masking masking, int depth) {
    if (source == null || depth == LogstashMarkers.DEPTH_MAX) {
      return source;
    }

    List<Marker> references = new ArrayList<>();
    if (source instanceof Marker) {
      ((Marker) source).iterator().forEachRemaining(references::add);
    }
    List<Marker> masked = Masking.each(references, reference -> (Marker) mask(reference, masking, depth + 1));

    try {
      Object copy = maskOwnFields(source, masked != references, masking, depth);
      if (copy != source) {
        for (Marker reference : masked) {
          ((Marker) copy).add(reference);
        }
      }
      return copy;
    } catch (ReflectiveOperationException | RuntimeException uncopied) {
      masking.searchOutput();
      return source;
    }
  }

  /** Returns a copy without references if a field is listed or it {@code mustCopy}, and otherwise the source. */
  private static Object maskOwnFields(Object source, boolean mustCopy, Masking masking, int depth) throws ReflectiveOperationException {
    Object[] accessors = LogstashMarkers.ACCESSORS.get(source.getClass());
    if (accessors == null) {
      return mustCopy ? copyPlain((Marker) source) : source;
    }
    if (accessors.length == 0) {
      return mustCopy ? emptyMarker(source) : source;
    }
    if (accessors.length == 2) {
      String name = (String) ((Method) accessors[0]).invoke(source);
      Object value = ((Method) accessors[1]).invoke(source);
      Object masked = masking.field(name, value);
      return mustCopy || masked != value ? copyField(source, name, masked, masked != value) : source;
    }
    if (accessors[0] instanceof Field) {
      Map<?, ?> entries = (Map<?, ?>) ((Field) accessors[0]).get(source);
      Map<?, ?> masked = masking.entries(entries);
      return mustCopy || masked != entries ? source.getClass().getConstructor(Map.class).newInstance(masked) : source;
    }

    Object supplied = ((Method) accessors[0]).invoke(source);
    Object masked = mask(supplied, masking, depth + 1);
    return mustCopy || masked != supplied ? copyDeferred(source, () -> masked) : source;
  }

  private static Marker copyPlain(Marker source) throws InstantiationException {
    if (source.getClass() != BasicMarker.class) {
      throw new InstantiationException(source.getClass().getName());
    }
    return new BasicMarkerFactory().getDetachedMarker(source.getName());
  }

  private static Object copyField(Object source, String name, Object value, boolean isMasked) throws ReflectiveOperationException {
    Field pattern = source.getClass().getSuperclass().getDeclaredField("messageFormatPattern");
    pattern.setAccessible(true);

    // The replacement of raw JSON is a string, which needs quotes.
    Class<?> quoting = libraryClass(source, "ObjectAppendingMarker");
    Class<?> type = isMasked ? quoting : source.getClass();
    Class<?> valueType = type == quoting ? Object.class : String.class;
    return type.getConstructor(String.class, valueType, String.class).newInstance(name, value, pattern.get(source));
  }

  private static Object copyDeferred(Object source, Supplier<Object> supplier) throws ReflectiveOperationException {
    return source.getClass().getConstructor(Supplier.class).newInstance(supplier);
  }

  private static Marker emptyMarker(Object source) throws ReflectiveOperationException {
    return (Marker) libraryClass(source, "Markers").getMethod("empty").invoke(null);
  }

  private static Class<?> libraryClass(Object source, String simpleName) throws ClassNotFoundException {
    return Class.forName(LogstashMarkers.PACKAGE + simpleName, true, source.getClass().getClassLoader());
  }
}
