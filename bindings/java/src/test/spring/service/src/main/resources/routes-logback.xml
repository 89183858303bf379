<configuration>
  <appender name="masked" class="ch.qos.logback.core.ConsoleAppender">
    <filter class="ch.qos.logback.classic.filter.ThresholdFilter"><level>INFO</level></filter>
    <encoder><pattern>%replace(%m){'\d{16}','****'}%n</pattern></encoder>
  </appender>
  <appender name="queue" class="ch.qos.logback.classic.AsyncAppender">
    <maxFlushTime>0</maxFlushTime>
    <appender-ref ref="masked"/>
  </appender>
  <appender name="audit" class="ch.qos.logback.core.FileAppender">
    <file>audit.log</file>
    <encoder><pattern>%m%n</pattern></encoder>
  </appender>
  <logger name="apart" additivity="false"><appender-ref ref="queue"/></logger>
  <logger name="audit" additivity="false"><appender-ref ref="audit"/></logger>
  <logger name="twice" level="DEBUG"><appender-ref ref="queue"/></logger>
  <root level="INFO"><appender-ref ref="queue"/></root>
</configuration>
