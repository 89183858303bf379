package io.logdrive.jul;

import io.logdrive.internal.ContextEntries;
import io.logdrive.internal.TraceIds;
import java.util.function.BiConsumer;
import java.util.logging.LogRecord;

/** Reads a record's context. Only JBoss LogManager has an MDC. */
final class RecordContext implements TraceIds.Source<LogRecord> {
  static final RecordContext SOURCE = new RecordContext();

  private RecordContext() {}

  @Override
  public void visitContext(LogRecord record, ContextEntries room, BiConsumer<String, Object> visitor) {
    JbossRecord jboss = JbossRecord.readerOf(record);
    if (jboss != null) {
      jboss.visitContext(record, visitor);
    }
  }

  @Override
  public boolean isOfCurrentThread(LogRecord record) {
    return record.getLongThreadID() == Thread.currentThread().threadId();
  }
}
