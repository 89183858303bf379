package io.logdrive.logback;

import io.logdrive.Code;
import io.logdrive.Severity;
import io.logdrive.internal.AppenderCore;
import io.logdrive.internal.EventBuffer;
import io.logdrive.internal.Masking;

/**
 * An appender for logback-access. It requires an {@code <encoder>} or a {@code <layout>}, and sends
 * that output at INFO. {@code redact} applies to headers, cookies, parameters and attributes.
 *
 * @param <E> the access event, whose package differs between versions
 */
public class LogdriveAccessAppender<E> extends LogdriveAppenderBase<E> {
  @Override
  public void start() {
    if (encoder == null) {
      refuse("it needs an <encoder> or a <layout>", null);
    } else {
      super.start();
    }
  }

  @Override
  Code log(AppenderCore open, E event) {
    if (open.admit(Severity.INFO, null, null, false) == null) {
      return Code.OK;
    }
    Masking masking = Masking.of(open.client());
    E shown = masking == null ? event : MaskedAccessEvent.of(event, masking);
    try (EventBuffer buffer = open.buffer(0)) {
      return open.log(Severity.INFO, null, encoder.encode(shown), charset(), buffer.attributes, null);
    }
  }
}
