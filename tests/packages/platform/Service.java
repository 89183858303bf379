import io.logdrive.Client;
import io.logdrive.Logdrive;
import java.time.Duration;

/** Usage: Service URL hello|crash|idle */
public class Service {
  public static void main(String[] arguments) throws Exception {
    try (Client client = Logdrive.open(arguments[0])) {
      if (arguments[1].equals("crash")) {
        for (int i = 0; i < 2000; i++) {
          client.logger().info("before the kill");
        }
        // The test sends SIGKILL: a JVM under qemu-user cannot start a process to do it.
        System.out.println("kill me");
        Thread.sleep(Long.MAX_VALUE);
      } else if (arguments[1].equals("hello")) {
        client.logger().info("hello from Java");
      } else {
        client.logger().info("restarted");
        System.in.readAllBytes();
      }
      client.flush(Duration.ofSeconds(60));
    }
  }
}
