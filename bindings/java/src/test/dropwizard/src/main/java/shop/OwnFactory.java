package shop;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.Appender;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonTypeName;
import io.dropwizard.logging.common.AbstractAppenderFactory;
import io.dropwizard.logging.common.async.AsyncAppenderFactory;
import io.dropwizard.logging.common.filter.LevelFilterFactory;
import io.dropwizard.logging.common.layout.LayoutFactory;
import io.logdrive.logback.LogdriveAppender;

/** An application's own factory with the name of logdrive's. One test writes its service file. */
@JsonTypeName("logdrive")
public class OwnFactory extends AbstractAppenderFactory<ILoggingEvent> {
  @JsonProperty public String destination;

  @Override
  public Appender<ILoggingEvent> build(
      LoggerContext context,
      String applicationName,
      LayoutFactory<ILoggingEvent> layouts,
      LevelFilterFactory<ILoggingEvent> levels,
      AsyncAppenderFactory<ILoggingEvent> queues) {
    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(context);
    appender.setUrl(destination);

    appender.start();
    return appender;
  }
}
