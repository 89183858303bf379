package audit;

import io.logdrive.Client;
import io.logdrive.Logdrive;
import org.slf4j.LoggerFactory;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.core.env.Environment;

/** Sets LOGDRIVE_URL or logdrive.url for a client of its own, which it opens late. */
public class Audit {
  public static void main(String[] arguments) {
    var context = new SpringApplicationBuilder(Audit.class).web(WebApplicationType.NONE).run(arguments);
    LoggerFactory.getLogger(Audit.class).info("ordinary");

    Environment environment = context.getEnvironment();
    try (Client client = Logdrive.open(environment.getProperty("logdrive.url"))) {
      client.logger().info("audited");
    }
  }
}
