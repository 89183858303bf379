<configuration>
  <appender name="logdrive" class="io.logdrive.logback.LogdriveAppender">
    <url>receivers://127.0.0.1:9092/hello?name=hello</url>
    <option>linger=5ms</option>
  </appender>
  <root level="INFO">
    <appender-ref ref="logdrive"/>
  </root>
</configuration>
