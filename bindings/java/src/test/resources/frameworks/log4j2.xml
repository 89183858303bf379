<Configuration>
  <Appenders>
    <File name="full" fileName="full.log">
      <PatternLayout pattern="%d{yyyy-MM-dd HH:mm:ss.SSS}|%level|%logger|%thread|%class.%method|%file|%line|%X{trace_id}|%msg|%ex&lt;end>%n"/>
    </File>
    <File name="masked" fileName="masked.log">
      <PatternLayout pattern="%replace{%msg}{\d{12}}{****}&lt;end>%n" alwaysWriteExceptions="false"/>
    </File>
+   <Logdrive name="drive" url="@URL@" location="true"/>
+   <Logdrive name="maskedDrive" url="@URL@" stream="masked">
+     <PatternLayout pattern="%replace{%msg}{\d{12}}{****}&lt;end>%n" alwaysWriteExceptions="false"/>
+   </Logdrive>
  </Appenders>
  <Loggers>
    <Root level="INFO">
+     <AppenderRef ref="drive"/>
+     <AppenderRef ref="maskedDrive"/>
      <AppenderRef ref="full"/>
      <AppenderRef ref="masked"/>
    </Root>
  </Loggers>
</Configuration>
