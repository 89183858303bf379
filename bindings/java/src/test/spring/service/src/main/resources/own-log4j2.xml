<Configuration>
  <Appenders>
    <Logdrive name="central"/>
    <Async name="queue"><AppenderRef ref="central"/></Async>
  </Appenders>
  <Loggers>
    <Root level="INFO"><AppenderRef ref="queue"/></Root>
  </Loggers>
</Configuration>
