package shop;

import jakarta.annotation.PreDestroy;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** A web service that knows nothing of logdrive. */
@SpringBootApplication
@RestController
public class Shop {
  private static final Logger LOG = LoggerFactory.getLogger(Shop.class);

  public static void main(String[] arguments) {
    SpringApplication application = new SpringApplication(Shop.class);
    // Follows the initializer of Spring Cloud, which resets logging.
    application.addInitializers(starting -> LOG.info("initializing"));

    var context = application.run(arguments);
    SpringApplication.getShutdownHandlers().add(() -> LOG.info("shutdown handler"));
    LOG.info("listening on 127.0.0.1:{}", context.getEnvironment().getProperty("local.server.port"));
  }

  @GetMapping("/order/{number}")
  void order(@PathVariable("number") int number) {
    try (var password = MDC.putCloseable("password", "hunter2")) {
      LOG.info("order {}", number);
      LOG.debug("details of {}", number);
    }
  }

  @PreDestroy
  void close() {
    LOG.info("closing the till");
  }
}
