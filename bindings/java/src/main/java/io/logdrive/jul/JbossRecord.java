package io.logdrive.jul;

import io.logdrive.Attributes;
import io.logdrive.internal.AppenderCore;
import io.logdrive.internal.Masking;
import java.lang.reflect.Constructor;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.logging.LogRecord;

/**
 * Reads the fields that JBoss LogManager adds to a record. It uses reflection because a module
 * system can hide that class from this one.
 */
final class JbossRecord {
  private static final String CLASS_NAME = "org.jboss.logmanager.ExtLogRecord";

  private static final ClassValue<JbossRecord> READERS =
      new ClassValue<JbossRecord>() {
        @Override
        protected JbossRecord computeValue(Class<?> type) {
          while (type != null && !type.getName().equals(CLASS_NAME)) {
            type = type.getSuperclass();
          }
          return type == null ? null : new JbossRecord(type);
        }
      };

  private final Constructor<?> copier;
  private final Method setMdc;
  private final Method message;
  private final Method mdc;
  private final Method ndc;
  private final Method thread;
  private final Method file;
  private final Method line;

  private JbossRecord(Class<?> type) {
    try {
      copier = type.getConstructor(type);
      setMdc = type.getMethod("setMdc", Map.class);
      message = type.getMethod("getFormattedMessage");
      mdc = type.getMethod("getMdcCopy");
      ndc = type.getMethod("getNdc");
      thread = type.getMethod("getThreadName");
      file = type.getMethod("getSourceFileName");
      line = type.getMethod("getSourceLineNumber");
    } catch (NoSuchMethodException absent) {
      throw new IllegalStateException("logdrive supports JBoss LogManager 2.1 to 3.2; this version lacks " + absent.getMessage());
    }
  }

  /** Returns the reader for this record, or null if it is not one of JBoss LogManager. */
  static JbossRecord readerOf(LogRecord record) {
    // A ClassValue entry in a JDK class would retain this class loader.
    return record.getClass() == LogRecord.class ? null : READERS.get(record.getClass());
  }

  /** Applies printf arguments too. */
  String message(LogRecord record) throws ReflectiveOperationException {
    return (String) message.invoke(record);
  }

  /** Returns a copy whose MDC is masked, or the record itself if that has no listed entry. */
  LogRecord masked(LogRecord record, Masking masking) throws ReflectiveOperationException {
    Map<?, ?> context = masking.entries((Map<?, ?>) mdc.invoke(record));
    if (!masking.hasSecrets()) {
      return record;
    }

    LogRecord copy = (LogRecord) copier.newInstance(record);
    setMdc.invoke(copy, context);
    return copy;
  }

  /** Passes the entries of the MDC to {@code visitor}. */
  void visitContext(LogRecord record, BiConsumer<String, Object> visitor) {
    try {
      ((Map<?, ?>) mdc.invoke(record)).forEach((name, value) -> visitor.accept(String.valueOf(name), value));
    } catch (ReflectiveOperationException failed) {
      throw new IllegalStateException(failed);
    }
  }

  String threadName(LogRecord record) throws ReflectiveOperationException {
    return (String) thread.invoke(record);
  }

  void putLocation(LogRecord record, Attributes attributes) throws ReflectiveOperationException {
    String path = (String) file.invoke(record);
    AppenderCore.location(attributes, record.getSourceClassName(), record.getSourceMethodName(), path, (Integer) line.invoke(record));
  }

  void putContext(LogRecord record, Attributes attributes) throws ReflectiveOperationException {
    visitContext(record, attributes::put);
    String stack = (String) ndc.invoke(record);
    if (stack != null && !stack.isEmpty()) {
      attributes.put("ndc", stack);
    }
  }
}
