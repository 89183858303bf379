package io.logdrive.jul;

import io.logdrive.internal.TraceIds;
import java.util.logging.LogRecord;

/** Reads a record's context. Only JBoss LogManager has an MDC. */
final class RecordContext implements TraceIds.Source<LogRecord> {
  static final RecordContext SOURCE = new RecordContext();

  private RecordContext() {}

  @Override
  public Object contextValue(LogRecord record, String name) {
    JbossRecord jboss = JbossRecord.readerOf(record);
    return jboss == null ? null : jboss.contextValue(record, name);
  }

  @Override
  public boolean isOfCurrentThread(LogRecord record) {
    return record.getThreadID() == Thread.currentThread().getId();
  }
}
