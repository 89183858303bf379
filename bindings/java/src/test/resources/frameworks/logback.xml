<configuration>
  <appender name="full" class="ch.qos.logback.core.FileAppender">
    <file>full.log</file>
    <encoder><pattern>%d{yyyy-MM-dd HH:mm:ss.SSS}|%level|%logger|%thread|%class.%method|%file|%line|%X{trace_id}|%msg|%ex&lt;end>%n</pattern></encoder>
  </appender>
  <appender name="masked" class="ch.qos.logback.core.FileAppender">
    <file>masked.log</file>
    <encoder><pattern>%replace(%msg){'\d{12}','****'}%nopex&lt;end>%n</pattern></encoder>
  </appender>
+ <appender name="drive" class="io.logdrive.logback.LogdriveAppender">
+   <url>@URL@</url>
+   <location>true</location>
+ </appender>
+ <appender name="maskedDrive" class="io.logdrive.logback.LogdriveAppender">
+   <url>@URL@</url>
+   <stream>masked</stream>
+   <encoder><pattern>%replace(%msg){'\d{12}','****'}%nopex&lt;end>%n</pattern></encoder>
+ </appender>
  <root level="INFO">
+   <appender-ref ref="drive"/>
+   <appender-ref ref="maskedDrive"/>
    <appender-ref ref="full"/>
    <appender-ref ref="masked"/>
  </root>
</configuration>
