package job;

import java.io.PrintStream;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;

/** Changes the root logger's appenders without a reset. The system property "scenario" says how. */
public class Changes {
  private static final Logger LOG = LoggerFactory.getLogger(Changes.class);
  private static final String SCENARIO = System.getProperty("scenario");
  private static final String OURS = "logdrive";
  private static final Semaphore WARNINGS = new Semaphore(0);

  Changes() {
    if (SCENARIO.equals("bean")) {
      Appenders.replaceConsole();
    }
  }

  public static void main(String[] arguments) throws Exception {
    countWarnings();
    new SpringApplicationBuilder(Changes.class).web(WebApplicationType.NONE).run(arguments);

    switch (SCENARIO) {
      case "followed" -> changeFollowed();
      case "stopped" -> step(SCENARIO, () -> Appenders.stop(OURS));
      case "detached" -> step(SCENARIO, () -> Appenders.detach(OURS));
      case "hidden" -> step(SCENARIO, () -> Appenders.hide(OURS));
      case "slow" -> reloadAndStopSlowly();
      default -> {
        LOG.info("step: started");
        Appenders.detach(Appenders.CONSOLE);
      }
    }
  }

  private static void changeFollowed() throws InterruptedException {
    step("replaced", Appenders::replaceConsole);
    step("without filters", Appenders::clearConsoleFilters);

    Appenders.stop(Appenders.CONSOLE);
    if (!Appenders.APPENDS_WHEN_STOPPED) {
      awaitWarning();
    }
    LOG.info("step: stopped 5500000000000004");

    step("replaced after the stop", Appenders::replaceConsole);
    step("detached", () -> Appenders.detach(Appenders.CONSOLE));
    step("replaced after the removal", Appenders::replaceConsole);
    step("hidden", () -> Appenders.hide(Appenders.CONSOLE));
  }

  private static void reloadAndStopSlowly() throws Exception {
    Appenders.addWithSlowStop(Changes::outlastTwoPolls);
    Job.reload();
    LOG.error("step: reloaded");

    Appenders.addWithSlowStop(Changes::outlastTwoPolls);
    Appenders.stopFramework();
    outlastTwoPolls();
  }

  private static void step(String name, Runnable change) throws InterruptedException {
    change.run();
    awaitWarning();
    LOG.info("step: {} 5500000000000004", name);
  }

  private static void awaitWarning() throws InterruptedException {
    if (!WARNINGS.tryAcquire(1, TimeUnit.MINUTES)) {
      throw new IllegalStateException("no warning has appeared");
    }
  }

  private static void countWarnings() {
    System.setErr(
        new PrintStream(System.err, true) {
          @Override
          public void println(String line) {
            super.println(line);
            if (line.startsWith("logdrive: ")) {
              WARNINGS.release();
            }
          }
        });
  }

  private static void outlastTwoPolls() {
    try {
      Thread.sleep(1200);
    } catch (InterruptedException interrupted) {
      throw new IllegalStateException(interrupted);
    }
  }
}
