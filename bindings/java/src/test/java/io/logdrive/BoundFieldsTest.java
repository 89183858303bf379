package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;

class BoundFieldsTest {
  private static final String URL = "memory://?redact=password";

  @Test
  void everyFormOfCallAddsThemAndTheNewestValueWins() {
    for (Client client : List.of(Logdrive.open(URL), new Client(null, Map.of("url", URL)))) {
      Attributes reused = new Attributes().put("user", "ada").put("ratio", 1e10);
      Logger request = client.stream("audit").with(reused);
      reused.clear().put("user", "eve");
      Logger child = request.with("user", 7, "password", "hunter2", "odd");
      request.info("text");
      request.logKeyed(Severity.INFO, "key", "[bytes]".getBytes(), 1, 5);
      request.log(Severity.WARN, "own", reused);
      child.info("child");
      client.stream("audit").info("parent");
      List<LoggedRecord> records = client.takeRecords();
      assertEquals(
          List.of(
              "INFO text {user=ada, ratio=1.0E10}",
              "INFO bytes {user=ada, ratio=1.0E10}",
              "WARN own {ratio=1.0E10, user=eve}",
              "INFO child {ratio=1.0E10, user=7, password=[REDACTED], odd=null}",
              "INFO parent {}"),
          records.stream().map(LoggedRecord::toString).collect(Collectors.toList()));
      assertEquals(List.of("audit", "key"), List.of(records.get(1).topic(), records.get(1).key()));
      client.close();
    }
  }

  @Test
  void nestedValuesKeepTheirTypesAndAreRedacted() {
    try (Client client = Logdrive.open(URL + "&format=ecs")) {
      client.logger().with("ids", List.of(1, true), "login", Map.of("password", "hunter2")).info("text");
      assertEquals(
          Map.of("ids", "[1,true]", "login", "{\"password\":\"[REDACTED]\"}"), client.takeRecords().get(0).attributes());
    }
  }
}
