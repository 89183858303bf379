package shop;

import io.dropwizard.core.Application;
import io.dropwizard.core.Configuration;
import io.dropwizard.core.cli.ConfiguredCommand;
import io.dropwizard.core.setup.Bootstrap;
import io.dropwizard.core.setup.Environment;
import io.dropwizard.lifecycle.Managed;
import io.dropwizard.servlets.tasks.Task;
import java.io.PrintWriter;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.function.BiConsumer;
import net.sourceforge.argparse4j.inf.Namespace;
import org.eclipse.jetty.server.ServerConnector;
import org.eclipse.jetty.util.component.LifeCycle;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;

/** A service that answers through tasks, because the packages of Jersey and the servlets differ between versions. */
public class Shop extends Application<Configuration> {
  private final Logger log = LoggerFactory.getLogger("shop");
  private final CountDownLatch stopping = new CountDownLatch(1);
  private final CountDownLatch stopped = new CountDownLatch(1);

  public static void main(String[] arguments) throws Exception {
    new Shop().run(arguments);
  }

  @Override
  protected void bootstrapLogging() {
    if (!Boolean.getBoolean("keepsLogback")) {
      super.bootstrapLogging();
    }
  }

  @Override
  public void initialize(Bootstrap<Configuration> bootstrap) {
    bootstrap.addCommand(new Job("import", this::importOrders));
    bootstrap.addCommand(new Job("burst", this::burst));
    bootstrap.addCommand(new Job("reconfigure", this::reconfigure));
  }

  private void importOrders(Bootstrap<Configuration> bootstrap, Configuration configuration) {
    MDC.put("user", "ada");
    log.info("card {} charged", "4111222233334444");
    log.error("import failed", new IllegalStateException("no stock"));
    LoggerFactory.getLogger("audit").info("import audited");
  }

  private void burst(Bootstrap<Configuration> bootstrap, Configuration configuration) {
    for (int number = 0; number < Integer.getInteger("records"); number++) {
      log.info("order {}", number);
    }
  }

  /** Does what Dropwizard's test support does between two tests. */
  private void reconfigure(Bootstrap<Configuration> bootstrap, Configuration configuration) {
    log.info("first");

    configuration.getLoggingFactory().configure(bootstrap.getMetricRegistry(), getName());
    log.info("second");

    configuration.getLoggingFactory().reset();
    log.info("after the reset");

    configuration.getLoggingFactory().configure(bootstrap.getMetricRegistry(), getName());
    log.info("third");
  }

  @Override
  public void run(Configuration configuration, Environment environment) {
    environment.admin().addTask(new Task("order") {
      @Override
      public void execute(Map<String, List<String>> parameters, PrintWriter output) {
        log.info("order {} accepted", parameters.get("number").get(0));
      }
    });
    environment.admin().addTask(new Task("slow") {
      @Override
      public void execute(Map<String, List<String>> parameters, PrintWriter output) throws InterruptedException {
        System.out.println("a request is waiting");
        stopping.await();
        log.info("slow request answered");
      }
    });

    environment.lifecycle().addServerLifecycleListener(server -> {
      ServerConnector connector = (ServerConnector) server.getConnectors()[0];
      System.out.println("listening on port " + connector.getLocalPort() + ".");
    });
    logWhileStopping(environment);
  }

  private void logWhileStopping(Environment environment) {
    environment.lifecycle().manage(new Managed() {
      @Override
      public void stop() {
        log.info("managed object stopped");
      }
    });
    environment.lifecycle().addEventListener(new LifeCycle.Listener() {
      @Override
      public void lifeCycleStopping(LifeCycle server) {
        stopping.countDown();
      }

      @Override
      public void lifeCycleStopped(LifeCycle server) {
        stopped.countDown();
      }
    });

    // Only a server that has started will stop.
    environment.lifecycle().addServerLifecycleListener(server -> Runtime.getRuntime().addShutdownHook(new Thread(this::logLast)));
  }

  private void logLast() {
    try {
      stopped.await();
    } catch (InterruptedException interrupted) {
      throw new IllegalStateException(interrupted);
    }
    log.info("shutdown hook ran");
  }

  /** A command that reads the configuration, and starts no server. */
  private static final class Job extends ConfiguredCommand<Configuration> {
    private final BiConsumer<Bootstrap<Configuration>, Configuration> work;

    Job(String name, BiConsumer<Bootstrap<Configuration>, Configuration> work) {
      super(name, name);
      this.work = work;
    }

    @Override
    protected void run(Bootstrap<Configuration> bootstrap, Namespace arguments, Configuration configuration) {
      work.accept(bootstrap, configuration);
    }
  }
}
