import io.logdrive.Client;
import io.logdrive.Logdrive;
import io.logdrive.Severity;
import java.time.Duration;
import org.slf4j.LoggerFactory;

public class Hello {
  public static void main(String[] arguments) {
    LoggerFactory.getLogger(Hello.class).info("hello from {}", "Logback");

    try (Client client = Logdrive.open("receivers://127.0.0.1:9092/hello?name=hello")) {
      client.logger().log(Severity.WARN, "hello from Java", "user", "ada", "tries", 3);
      System.out.println(client.flushChecked(Duration.ofSeconds(5)));
    }
  }
}
