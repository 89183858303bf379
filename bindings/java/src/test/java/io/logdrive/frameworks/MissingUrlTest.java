package io.logdrive.frameworks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.logdrive.support.Program;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** An appender without a URL, as on a laptop, in a JVM of its own. */
class MissingUrlTest {
  @TempDir Path dir;

  enum Framework {
    LOGBACK(
        "logback.configurationFile",
        "<url>%s</url>",
        """
        <configuration>
          <appender name="console" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%msg%n</pattern></encoder></appender>
          <appender name="server" class="io.logdrive.logback.LogdriveAppender">SETTING</appender>
          <root level="INFO"><appender-ref ref="console"/><appender-ref ref="server"/></root>
        </configuration>
        """),
    LOG4J(
        "log4j.configurationFile",
        "url='%s'",
        """
        <Configuration>
          <Appenders>
            <Console name="console"><PatternLayout pattern="%m%n"/></Console>
            <Logdrive name="server" ignoreExceptions="false" SETTING/>
          </Appenders>
          <Loggers><Root level="INFO"><AppenderRef ref="console"/><AppenderRef ref="server"/></Root></Loggers>
        </Configuration>
        """),
    JUL(
        "java.util.logging.config.file",
        "io.logdrive.jul.LogdriveHandler.url=%s",
        """
        handlers=io.logdrive.jul.LogdriveHandler, java.util.logging.ConsoleHandler
        java.util.logging.SimpleFormatter.format=%5$s%n
        SETTING
        """);

    final String property;
    final String urlSetting;
    final String configuration;

    Framework(String property, String urlSetting, String configuration) {
      this.property = property;
      this.urlSetting = urlSetting;
      this.configuration = configuration;
    }
  }

  static final class Shop {
    public static void main(String[] arguments) {
      for (String message : List.of("first", "second")) {
        switch (arguments[0]) {
          case "LOGBACK" -> org.slf4j.LoggerFactory.getLogger("shop").info(message);
          case "LOG4J" -> org.apache.logging.log4j.LogManager.getLogger("shop").info(message);
          default -> java.util.logging.Logger.getLogger("shop").info(message);
        }
      }
    }
  }

  /** A null URL leaves the setting out. */
  private String output(Framework framework, String url, String... variables) throws IOException {
    String setting = url == null ? "" : framework.urlSetting.formatted(url);
    Path file = Files.writeString(dir.resolve("logging.xml"), framework.configuration.replace("SETTING", setting));

    List<String> command = new ArrayList<>(List.of("env", "-i", "LOGDRIVE_STATE_DIR=" + dir.resolve("state")));
    command.addAll(List.of(variables));
    command.addAll(Program.java(Shop.class, List.of("-D" + framework.property + "=" + file), framework.name()));
    return Program.output(command);
  }

  private static void assertIsOff(String output) {
    List<String> lines = output.lines().toList();

    assertEquals(3, lines.size(), output);
    assertTrue(lines.getFirst().matches("logdrive: .* is off, because it has no URL.*LOGDRIVE_URL.*"), output);
    assertEquals(List.of("first", "second"), lines.subList(1, 3));
  }

  @ParameterizedTest
  @EnumSource
  void withoutAUrlItIsOffAndPrintsOneLine(Framework framework) throws IOException {
    assertIsOff(output(framework, null));
  }

  @ParameterizedTest
  @EnumSource
  void anEmptyUrlCountsAsNone(Framework framework) throws IOException {
    assertIsOff(output(framework, "", "LOGDRIVE_URL="));
  }

  @ParameterizedTest
  @EnumSource
  void theVariableTurnsItOn(Framework framework) throws IOException {
    String output = output(framework, null, "LOGDRIVE_URL=stdout://?name=shop");

    assertTrue(output.contains("INFO second logger=shop"), output);
    assertFalse(output.contains("is off"), output);
  }

  @ParameterizedTest
  @EnumSource
  void theEndpointOfOpenTelemetryIsLeftToTheCore(Framework framework) throws IOException {
    String output = output(framework, null, "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1", "OTEL_SDK_DISABLED=true");

    assertTrue(output.contains("OTEL_SDK_DISABLED"), output);
    assertFalse(output.contains("it has no URL"), output);
  }

  @ParameterizedTest
  @EnumSource
  void anInvalidUrlIsStillAnError(Framework framework) throws IOException {
    String output = output(framework, "kafak://broker/app");

    assertTrue(output.contains("LogdriveException"), output);
  }
}
