<configuration>
  <include resource="org/springframework/boot/logging/logback/defaults.xml"/>
  <appender name="text-own" class="ch.qos.logback.core.FileAppender">
    <file>text.own</file>
    <encoder><pattern>${FILE_LOG_PATTERN}</pattern><charset>UTF-8</charset></encoder>
  </appender>
  <appender name="text" class="io.logdrive.logback.LogdriveAppender">
    <url>file://./text.log</url>
    <encoder><pattern>${FILE_LOG_PATTERN}</pattern><charset>UTF-8</charset></encoder>
  </appender>
  <appender name="colour-own" class="ch.qos.logback.core.FileAppender">
    <file>colour.own</file>
    <encoder><pattern>${CONSOLE_LOG_PATTERN}</pattern><charset>ISO-8859-1</charset></encoder>
  </appender>
  <appender name="colour" class="io.logdrive.logback.LogdriveAppender">
    <url>file://./colour.log</url>
    <encoder><pattern>${CONSOLE_LOG_PATTERN}</pattern><charset>ISO-8859-1</charset></encoder>
  </appender>
  <appender name="ecs-own" class="ch.qos.logback.core.FileAppender">
    <file>ecs.own</file>
    <encoder class="org.springframework.boot.logging.logback.StructuredLogEncoder"><format>ecs</format></encoder>
  </appender>
  <appender name="ecs" class="io.logdrive.logback.LogdriveAppender">
    <url>file://./ecs.log</url>
    <encoder class="org.springframework.boot.logging.logback.StructuredLogEncoder"><format>ecs</format></encoder>
  </appender>
  <root level="INFO">
    <appender-ref ref="text-own"/>
    <appender-ref ref="text"/>
    <appender-ref ref="colour-own"/>
    <appender-ref ref="colour"/>
    <appender-ref ref="ecs-own"/>
    <appender-ref ref="ecs"/>
  </root>
</configuration>
