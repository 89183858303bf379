package shop;

import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;

@SpringBootApplication
public class Shop {
  public static void main(String[] arguments) {
    SpringApplication.run(Shop.class, arguments);
    Logger log = LoggerFactory.getLogger(Shop.class);
    MDC.put("user", "Zoë");
    log.info("order {} for\n\ttwo lines", "café");
    log.error("payment failed", new IllegalStateException("declined", new Error("by the bank")));
  }
}
