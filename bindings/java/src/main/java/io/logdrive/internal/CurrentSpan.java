package io.logdrive.internal;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Field;

/** Reads the calling thread's OpenTelemetry span, if the application has that API. */
final class CurrentSpan {
  private static final String SPAN = "io.opentelemetry.api.trace.Span";
  private static final String SPAN_CONTEXT = "io.opentelemetry.api.trace.SpanContext";
  private static final String STORAGE_WRAPPERS = "io.opentelemetry.context.ContextStorageWrappers";

  private static final MethodHandle CURRENT = method(SPAN, "current", Object.class);
  private static final MethodHandle CONTEXT = method(SPAN, "getSpanContext", Object.class);
  private static final MethodHandle IS_VALID = method(SPAN_CONTEXT, "isValid", boolean.class);
  private static final MethodHandle TRACE_ID = method(SPAN_CONTEXT, "getTraceId", String.class);
  private static final MethodHandle SPAN_ID = method(SPAN_CONTEXT, "getSpanId", String.class);
  private static final boolean HAS_API = CURRENT != null && CONTEXT != null && IS_VALID != null && TRACE_ID != null && SPAN_ID != null;

  /**
   * Tells whether OpenTelemetry has created its context storage, before which no span is current. Asking for
   * the span would create it, and a wrapper that the application adds later, as Micrometer Tracing does to
   * fill the MDC, would be ignored. Null if that flag cannot be read.
   */
  private static final MethodHandle HAS_STORAGE = storageFlag();

  private CurrentSpan() {}

  /** Passes the IDs of the current span to {@code ids}, if there is a valid one. */
  static void read(TraceIds ids) {
    if (!HAS_API) {
      return;
    }

    try {
      if (HAS_STORAGE != null && !(boolean) HAS_STORAGE.invokeExact()) {
        return;
      }

      Object span = (Object) CURRENT.invokeExact();
      Object context = (Object) CONTEXT.invokeExact(span);
      if ((boolean) IS_VALID.invokeExact(context)) {
        ids.setSpan((String) TRACE_ID.invokeExact(context), (String) SPAN_ID.invokeExact(context));
      }
    } catch (Throwable defect) {
      // A broken tracer costs the record only its IDs.
      Texts.rethrowIfFatal(defect);
    }
  }

  /** Returns a method without parameters, whose receiver is typed as {@code Object}, or null if it is absent. */
  private static MethodHandle method(String className, String name, Class<?> result) {
    try {
      MethodHandle handle = MethodHandles.publicLookup().unreflect(load(className).getMethod(name));
      MethodType erased = handle.type().erase();
      return handle.asType(erased.changeReturnType(result));
    } catch (ReflectiveOperationException | LinkageError absent) {
      return null;
    }
  }

  private static MethodHandle storageFlag() {
    try {
      Field flag = load(STORAGE_WRAPPERS).getDeclaredField("storageInitialized");
      flag.setAccessible(true);
      return MethodHandles.lookup().unreflectGetter(flag);
    } catch (ReflectiveOperationException | LinkageError | RuntimeException unreadable) {
      return null;
    }
  }

  private static Class<?> load(String className) throws ClassNotFoundException {
    return Class.forName(className, false, CurrentSpan.class.getClassLoader());
  }
}
