package shop;

import java.util.Map;
import org.springframework.cloud.bootstrap.config.PropertySourceLocator;
import org.springframework.core.env.Environment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.PropertySource;

/** Makes Spring Cloud reset logging at the start and in each refresh, as any remote configuration does. */
public class ConfigServer implements PropertySourceLocator {
  @Override
  public PropertySource<?> locate(Environment environment) {
    return new MapPropertySource("remote", Map.of("logging.level.shop", "info"));
  }
}
