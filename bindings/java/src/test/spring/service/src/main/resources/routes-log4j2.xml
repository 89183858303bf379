<Configuration>
  <Appenders>
    <Console name="masked"><PatternLayout pattern="%replace{%m}{\d{16}}{****}%n"/></Console>
    <Async name="queue"><AppenderRef ref="masked"/></Async>
    <File name="audit" fileName="audit.log"><PatternLayout pattern="%m%n"/></File>
  </Appenders>
  <Loggers>
    <Logger name="apart" level="INFO" additivity="false"><AppenderRef ref="queue"/></Logger>
    <Logger name="audit" level="INFO" additivity="false"><AppenderRef ref="audit"/></Logger>
    <Logger name="twice" level="DEBUG"><AppenderRef ref="queue" level="INFO"/></Logger>
    <Root level="INFO"><AppenderRef ref="queue" level="INFO"/></Root>
  </Loggers>
</Configuration>
