import org.apache.logging.log4j.LogManager;

public final class Main {
  public static void main(String[] arguments) {
    LogManager.getLogger("shop").info("order {}", 7);
  }
}
