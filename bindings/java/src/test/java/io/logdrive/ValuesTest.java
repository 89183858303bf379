package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.logdrive.support.Program;
import io.logdrive.support.Receiver;
import io.logdrive.support.Vectors;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class ValuesTest {
  private static String converted(Object... members) {
    try (Client client = Logdrive.open("memory://?format=ecs&record.bytes_max=64KiB")) {
      assertEquals(Code.OK, client.logger().log(Severity.INFO, "", "value", members));
      return client.takeRecords().get(0).attributes().get("value");
    }
  }

  @ParameterizedTest
  @CsvSource({"ecs, exit, 0", "otel, kill, 137"})
  void sharedVectorsKeepTheirValuesAndTypes(String format, String ending, int status) throws Exception {
    try (Receiver receiver = new Receiver()) {
      String url = receiver.url() + "&format=" + format;
      Program.Outcome outcome = Program.run(Program.java(List.of(), "vectors", url + "&linger=10s", ending));
      assertEquals(status, outcome.status(), outcome.output());
      receiver.drain(url);
      Iterator<String> documents = receiver.texts().iterator();
      ObjectMapper json = new ObjectMapper();
      for (Map.Entry<?, ?> vector : Vectors.read(true).entrySet()) {
        Map<?, ?> document = json.readValue(documents.next(), Map.class);
        assertTrue(document.entrySet().contains(vector), vector + " in " + document);
      }
    }
  }

  @Test
  void untypedFormatsPrintValuesAsJavaDoes() {
    List<Object> values =
        Arrays.asList(1.0, 1e10, "text", 0.1f, Double.NEGATIVE_INFINITY, new BigDecimal("1.50"), -7, true, null, List.of(1));
    Client fallback = new Client("no library", Map.of("url", "memory://"));
    for (Client client : List.of(Logdrive.open("memory://"), fallback)) {
      for (Attributes attributes : List.of(new Attributes(), client.logger().attributes())) {
        values.forEach(value -> attributes.put("is " + value, value));
        client.logger().logKeyed(Severity.INFO, "key", "", attributes);
        LoggedRecord record = client.takeRecords().get(0);
        assertEquals(values.toString(), record.attributes().values().toString());
        assertEquals("key", record.key());
      }
      client.close();
    }
  }

  @Test
  void aNumberBecomesAStringOnlyIfItWouldLoseDigits() {
    assertEquals("[0.1,19.9,3]", converted(0.1f, new BigDecimal("19.90"), new AtomicLong(3)));
    assertEquals(
        "[\"18446744073709551616\",\"0.12345678901234567890\"]",
        converted(BigInteger.ONE.shiftLeft(64), new BigDecimal("0.12345678901234567890")));
  }

  @Test
  void anUnusualMemberAffectsOnlyItself() {
    List<Object> parent = new ArrayList<>(List.of(1));
    List<Object> stale = parent.subList(0, 1);
    parent.clear();
    assertEquals(
        "[[\"(java.util.ArrayList$SubList threw java.util.ConcurrentModificationException)\"],\"[truncated]\",1]",
        converted(stale, "x".repeat(3_000_000), 1));
  }

  @Test
  void aCharArrayIsNotExpanded() {
    char[] password = "sesame".toCharArray();
    assertEquals("[\"" + password + "\",1]", converted(password, 1));
  }

  @Test
  void depthAndSizeAreBounded() {
    Object deep = 1;
    for (int depth = 0; depth < 100; depth++) {
      deep = List.of(deep);
    }
    assertEquals("[".repeat(32) + "\"[truncated]\"" + "]".repeat(31) + ",1]", converted(deep, 1));
    assertTrue(converted(Collections.nCopies(Integer.MAX_VALUE, "x".repeat(1 << 20))).endsWith("\"[truncated]\"]]"));
  }

  @Test
  void reusedAttributesLogTheSameAsNewOnes() {
    Random random = new Random(1);
    String[] names = {null, "é", "logdrive.id", "n".repeat(200)};
    Object[] values = {"a", "größe", "v".repeat(120), null, 1, List.of(2)};
    try (Client client = Logdrive.open("memory://?format=ecs")) {
      Attributes reused = client.logger().attributes();
      for (int round = 0; round < 1000; round++) {
        Attributes fresh = client.logger().attributes();
        for (int count = random.nextInt(round % 10 == 0 ? 70 : 4); count > 0; count--) {
          String name = names[random.nextInt(names.length)];
          Object value = values[random.nextInt(values.length)];
          List.of(fresh, reused).forEach(attributes -> attributes.put(name, value));
        }
        List.of(fresh, reused).forEach(attributes -> client.logger().log(Severity.INFO, "text", attributes));
        List<LoggedRecord> records = client.takeRecords();
        assertEquals(records.get(0).toString(), records.get(1).toString());
        reused.clear();
      }
    }
  }

  @Test
  void aReusedBufferEncodesLikeTheJdk() {
    Random random = new Random(1);
    String alphabet = "a\0é日\uD83D\uDE00";
    Utf8Buffer buffer = new Utf8Buffer();
    for (int round = 0; round < 2000; round++) {
      StringBuilder text = new StringBuilder();
      random.ints(random.nextInt(1 << round % 15), 0, 1 + random.nextInt(alphabet.length()))
          .forEach(at -> text.append(alphabet.charAt(at)));
      buffer.append(text);
      buffer.append("|" + text);
      assertArrayEquals((text + "|" + text).getBytes(StandardCharsets.UTF_8), Arrays.copyOf(buffer.bytes, buffer.length));
      buffer.clear();
    }
  }
}
