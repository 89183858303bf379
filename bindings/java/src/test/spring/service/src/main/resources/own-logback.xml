<configuration>
  <appender name="central" class="io.logdrive.logback.LogdriveAppender"/>
  <appender name="queue" class="ch.qos.logback.classic.AsyncAppender">
    <appender-ref ref="central"/>
  </appender>
  <root level="INFO"><appender-ref ref="queue"/></root>
</configuration>
