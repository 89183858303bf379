package io.logdrive.spring;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.LoggerContext;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.logdrive.logback.LogdriveAppender;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.context.event.ApplicationEnvironmentPreparedEvent;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.StandardEnvironment;

/**
 * How Spring's properties become client options. .ci/java selects this class and adds Boot to the class path.
 * {@link SpringBootIT} has real applications and variables.
 */
class SettingsIT {
  private static final String URL = "logdrive.url=memory://";

  /** Each list is a property source, and the first has precedence. */
  @SafeVarargs
  private static Settings settings(List<String>... sources) {
    return Settings.of(environment(sources));
  }

  @SafeVarargs
  private static StandardEnvironment environment(List<String>... sources) {
    StandardEnvironment environment = new StandardEnvironment();
    environment.getPropertySources().remove(StandardEnvironment.SYSTEM_PROPERTIES_PROPERTY_SOURCE_NAME);
    for (int at = 0; at < sources.length; at++) {
      Map<String, Object> properties = new LinkedHashMap<>();
      for (String property : sources[at]) {
        String[] parts = property.split("=", 2);
        properties.put(parts[0], parts[1]);
      }
      environment.getPropertySources().addLast(new MapPropertySource("source " + at, properties));
    }
    return environment;
  }

  private static Map<String, String> options(String... properties) {
    return settings(List.of(URL), List.of(properties)).options();
  }

  private static boolean startsWithoutAUrl(String... properties) {
    var event = new ApplicationEnvironmentPreparedEvent(null, new SpringApplication(), new String[0], environment(List.of(properties)));
    new RedactionListener().onApplicationEvent(event);

    LogdriveAppender appender = new LogdriveAppender();
    appender.setContext(new LoggerContext());
    appender.start();
    return appender.isStarted();
  }

  @Test
  void aDeclaredAppenderWithoutAUrlIsAnErrorOnlyBesideTheProperty() {
    assertFalse(startsWithoutAUrl(URL));
    assertTrue(startsWithoutAUrl(URL, "logging.logdrive.enabled=false"));
    assertTrue(startsWithoutAUrl());
  }

  @Test
  void thereAreNoneWithoutAUrlOrWhenTurnedOff() {
    assertNull(settings(List.of("logdrive.linger=5ms")));
    assertNull(settings(List.of("logdrive.url="), List.of(URL)));
    assertNull(settings(List.of(URL, "logging.logdrive.enabled=false")));
    assertFalse(settings(List.of(URL)).isForced);
    assertTrue(settings(List.of(URL, "logging.logdrive.enabled=true")).isForced);
  }

  @Test
  void eachSpellingIsTheSameOption() {
    for (String spelling : List.of("bytes-max", "bytesMax", "bytes_max")) {
      Settings settings = settings(List.of(URL, "logdrive.spool." + spelling + "=1GiB"), List.of("logdrive.spool.bytes-max=2GiB"));
      assertEquals(Map.of("spool.bytes_max", "1GiB"), settings.options());
    }
    assertEquals(Map.of("destination.on-call.time_zone", "local"), options("logdrive.destination.on-call.time-zone=local"));
  }

  @Test
  void listsAndMapsAreJoined() {
    assertEquals(Map.of("redact", "password,card"), options("logdrive.redact[0]=password", "logdrive.redact[1]=card"));
    assertEquals(
        Map.of("attributes", "team-Name:web,service.version:2"),
        options("logdrive.attributes.team-Name=web", "logdrive.attributes.service.version=2"));
  }

  @Test
  void placeholdersAreResolvedExceptForAHeadersSecret() {
    assertEquals(Map.of("attributes", "env:dev"), options("logdrive.attributes=env:${env:dev}"));
    assertEquals(
        Map.of("http.headers", "Authorization:Bearer ${env:TOKEN},X-Tenant:shop"),
        options("tenant=shop", "logdrive.http.headers.Authorization=Bearer ${env:TOKEN}", "logdrive.http.headers.X-Tenant=${tenant}"));
  }

  @Test
  void anUnresolvedPlaceholderIsFoundButNotAHeadersSecret() {
    Settings settings = settings(List.of(URL, "logdrive.attributes.stage=${absent}", "logdrive.http.headers.Key=${env:TOKEN}"));

    assertEquals(List.of("logdrive.attributes"), settings.unresolved());
  }

  @Test
  void aMisspeltUrlIsRefused() {
    for (String name : List.of("uri", "ulr", "urls", "ul")) {
      StandardEnvironment environment = environment(List.of("logdrive." + name + "=memory://"));
      assertThrows(InvalidSettingsException.class, () -> Settings.refuseMisspeltUrl(environment), name);
    }

    assertDoesNotThrow(() -> Settings.refuseMisspeltUrl(environment(List.of("logdrive.url=", "logdrive.audit-url=memory://"))));
  }

  @Test
  void theApplicationsNameIsOnlyTheDefault() {
    String name = "spring.application.name=My Shop";

    assertEquals(Map.of("name", "My-Shop"), options(name));
    assertEquals(Map.of("name", "till"), options(name, "logdrive.name=till"));
    assertEquals(Map.of(), settings(List.of(name, URL + "?name=till")).options());
  }

  @Test
  void theIdeCompletesExactlyTheOptions() throws IOException {
    Set<String> documented =
        Files.readAllLines(Path.of("../../docs/configuration.md")).stream()
            .filter(line -> line.startsWith("### `"))
            .map(line -> line.replaceAll("[#` ]", ""))
            .collect(Collectors.toSet());
    JsonNode metadata = new ObjectMapper().readTree(getClass().getResource("/META-INF/spring-configuration-metadata.json"));
    Map<String, JsonNode> properties = new HashMap<>();
    metadata.path("properties").forEach(property -> properties.put(property.path("name").asText(), property));

    List<String> all = properties.keySet().stream().map(name -> name + "=true").toList();

    assertEquals(documented, settings(all).options().keySet());
    assertEquals("3s", properties.get("logdrive.connect.timeout").path("defaultValue").asText());
    assertTrue(metadata.path("hints").toString().contains("{\"value\":\"drop_oldest\"}"));
  }
}
