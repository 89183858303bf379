package io.logdrive.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.logdrive.Client;
import io.logdrive.Logdrive;
import io.logdrive.support.Program;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class EntryPointTest {
  @ParameterizedTest
  @CsvSource({
    "shop.Main --plugin a.jar, shop.Main",
    "shop.jar --plugin a.jar, shop.jar",
    "/opt/my shop/shop.jar, /opt/my shop/shop.jar",
    "./shop.war run, ./shop.war",
    "jdk.compiler/com.sun.tools.javac.launcher.SourceLauncher Shop.java 7, Shop.java",
    "'', ''"
  })
  void theArgumentsAreNoPartOfIt(String command, String expected) {
    assertEquals(expected, EntryPoint.of(command));
  }

  @Test
  void withoutANameOnlyTheSameMainClassRecoversARun(@TempDir Path folder) throws IOException {
    Path log = folder.resolve("app.log");
    String url = "file://" + log + "?linger=10s&layout={message}&ring.dir=" + folder.resolve("rings");
    assertEquals(137, Program.run(Program.java(Payroll.class, List.of(), url, "salary")).status());
    Program.output(Program.java(Thumbnails.class, List.of(), url, "resized"));
    assertEquals(List.of("resized"), Files.readAllLines(log));
    Program.output(Program.java(Payroll.class, List.of(), url, "paid"));
    assertEquals(List.of("resized", "salary", "paid"), Files.readAllLines(log));
  }

  static final class Payroll {
    public static void main(String[] arguments) throws Exception {
      try (Client client = Logdrive.open(arguments[0])) {
        client.logger().info(arguments[1]);
        if (arguments[1].equals("salary")) {
          new ProcessBuilder("sh", "-c", "kill -KILL " + ProcessHandle.current().pid()).start().waitFor();
        }
      }
    }
  }

  static final class Thumbnails {
    public static void main(String[] arguments) throws Exception {
      Payroll.main(arguments);
    }
  }
}
