<configuration>
  <appender name="logdrive" class="io.logdrive.logback.LogdriveAppender">
    <url>${shop.log:-receivers://127.0.0.1:9092/shop?name=shop}</url>
    <option>linger=20ms</option>
  </appender>

  <root level="INFO">
    <appender-ref ref="logdrive"/>
  </root>
</configuration>
