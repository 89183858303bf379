<configuration>
  <appender name="logdrive" class="io.logdrive.logback.LogdriveAppender">
    <url>${url}</url>
  </appender>
  <root level="INFO"><appender-ref ref="logdrive"/></root>
</configuration>
