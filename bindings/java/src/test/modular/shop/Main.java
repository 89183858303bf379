package shop;

import org.slf4j.LoggerFactory;

public final class Main {
  public static void main(String[] arguments) {
    LoggerFactory.getLogger("shop").info("order {}", 7);
  }
}
