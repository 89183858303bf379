/** The logdrive client, and its adapters for the frameworks that the application has. */
@SuppressWarnings("requires-automatic")
module io.logdrive {
  requires static ch.qos.logback.classic;
  requires static ch.qos.logback.core;
  requires static com.fasterxml.jackson.databind;
  requires static io.dropwizard.jackson;
  requires static io.dropwizard.logging;
  requires static io.dropwizard.util;
  requires static java.desktop;
  requires static java.logging;
  requires static micrometer.core;
  requires static org.apache.logging.log4j;
  requires static org.apache.logging.log4j.core;
  requires static org.slf4j;
  requires static spring.beans;
  requires static spring.boot;
  requires static spring.context;
  requires static spring.core;

  exports io.logdrive;
  exports io.logdrive.dropwizard;
  exports io.logdrive.jul;
  exports io.logdrive.log4j2;
  exports io.logdrive.logback;
  exports io.logdrive.micrometer;
  exports io.logdrive.spring;

  // Log4j sets the fields of the appender's builder.
  opens io.logdrive.log4j2;

  // java.base uses this service, so the module is resolved even if only a configuration file names it.
  provides java.util.spi.ToolProvider with io.logdrive.ExtractorTool;
}
