import io.logdrive.Logdrive;
import io.logdrive.Logger;
import java.io.File;

/** Like shop.c. */
public final class Shop {
  public static void main(String[] arguments) throws InterruptedException {
    Logger logger = Logdrive.fromEnvironment().logger();
    for (int number = 0; !new File("/app/exit").exists(); number++) {
      String line = arguments[0] + " " + number;
      logger.info(line);
      System.out.print(line + "\n");
      Thread.sleep(10);
    }
  }
}
