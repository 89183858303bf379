package job;

import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;

/** Starts contexts beside the one that has the URL. The system property "scenario" says which. */
public class Hierarchy {
  private static final Logger LOG = LoggerFactory.getLogger(Hierarchy.class);
  private static final String OFF = "--logging.logdrive.enabled=false";

  public static void main(String[] arguments) {
    String url = arguments[0];
    switch (System.getProperty("scenario")) {
      case "children" -> runChildren(url);
      case "siblings" -> runSiblings(url);
      default -> runRedactingChild(url);
    }
  }

  private static void runChildren(String url) {
    ConfigurableApplicationContext parent = builder().run(url);
    String[][] children = {{OFF}, {url}, {}};

    for (String[] arguments : children) {
      // Unlike the builder's parent(), this gives no sign of a parent until the initializers run.
      SpringApplicationBuilder builder = builder().initializers(child -> LOG.info("step: starting"), child -> child.setParent(parent));
      ConfigurableApplicationContext child = builder.run(arguments);
      LOG.info("step: open");

      child.close();
      LOG.info("step: closed");
    }
  }

  private static void runSiblings(String url) {
    ConfigurableApplicationContext parent = builder().run();
    ConfigurableApplicationContext first = builder().parent(parent).run(url);
    builder().parent(parent).run(OFF);
    LOG.info("step: open");

    first.close();
    LOG.info("step: closed");
  }

  private static void runRedactingChild(String url) {
    ConfigurableApplicationContext parent = builder().run(url, "--spring.config.name=absent");
    builder().parent(parent).run(url, "--spring.config.name=absent", "--logdrive.redact=card");

    MDC.put("card", "4111111111111111");
    LOG.info("step: open");
  }

  private static SpringApplicationBuilder builder() {
    return new SpringApplicationBuilder(Hierarchy.class).web(WebApplicationType.NONE);
  }
}
