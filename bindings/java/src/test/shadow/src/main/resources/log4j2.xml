<Configuration>
  <Appenders>
    <Console name="console"><PatternLayout pattern="console: %m%n"/></Console>
    <Logdrive name="logdrive" url="${sys:url}"/>
  </Appenders>
  <Loggers>
    <Root level="INFO">
      <AppenderRef ref="console"/>
      <AppenderRef ref="logdrive"/>
    </Root>
  </Loggers>
</Configuration>
