package io.logdrive.logback;

import io.logdrive.internal.Masking;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * A view of an access event without the values that {@code redact} lists. It is a proxy, because the
 * package of the event's interface differs between versions.
 */
final class MaskedAccessEvent implements InvocationHandler {
  /** What logback-access returns for a missing value. */
  private static final String ABSENT = "-";

  private final Object original;
  private final Masking masking;

  private MaskedAccessEvent(Object original, Masking masking) {
    this.original = original;
    this.masking = masking;
  }

  /** Returns an event of any other kind as it is. */
  @SuppressWarnings("unchecked")
  static <E> E of(E event, Masking masking) {
    for (Class<?> type = event.getClass(); type != null; type = type.getSuperclass()) {
      for (Class<?> implemented : type.getInterfaces()) {
        if (implemented.getName().endsWith("IAccessEvent")) {
          return (E) Proxy.newProxyInstance(implemented.getClassLoader(), new Class<?>[] {implemented}, new MaskedAccessEvent(event, masking));
        }
      }
    }
    return event;
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    Object result;
    try {
      result = method.invoke(original, arguments);
    } catch (InvocationTargetException thrown) {
      throw thrown.getCause();
    }
    if (result == null) {
      return null;
    }

    switch (method.getName()) {
      case "getRequestHeader":
      case "getResponseHeader":
      case "getRequestParameter":
      case "getAttribute":
        return mask((String) arguments[0], result);
      case "getCookie":
        // It is a part of the header with that name.
        return mask("cookie." + arguments[0], result);
      case "getRequestHeaderMap":
      case "getResponseHeaderMap":
        return masking.entries((Map<?, ?>) result);
      case "getRequestParameterMap":
        Map<Object, Object> parameters = new LinkedHashMap<>((Map<?, ?>) result);
        parameters.replaceAll((name, values) -> mask((String) name, values));
        return parameters;
      default:
        return result;
    }
  }

  private Object mask(String name, Object value) {
    if (value instanceof String[]) {
      return Arrays.stream((String[]) value).map(each -> (String) mask(name, each)).toArray(String[]::new);
    }
    return ABSENT.equals(value) ? value : masking.field(name, value);
  }
}
