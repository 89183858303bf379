package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;

import io.logdrive.support.Failures;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

class BacktracesTest {
  @BeforeAll
  static void loadLibrary() {
    assertNull(NativeLibrary.failure());
  }

  @Test
  void equalIdentitiesHaveEqualFrames() {
    Random random = new Random(1);
    Map<Object, List<StackTraceElement>> known = new HashMap<>();
    for (int number = 0; number < 200; number++) {
      Throwable thrown = Failures.next(random);
      Object identity = Backtraces.of(thrown);
      List<StackTraceElement> frames = List.of(thrown.getStackTrace());
      assertEquals(known.computeIfAbsent(identity, absent -> frames), frames);
    }
    assertEquals(known.size(), known.values().stream().distinct().count(), "each trace has one identity");
    assertInstanceOf(Long.class, Backtraces.of(new Throwable()));
  }

  @Test
  void withoutTheFieldTheFramesAreRead() {
    long stackTrace = Native.stackTraceField(Throwable.class);
    // Absent, and with other contents.
    for (long backtrace : new long[] {0, stackTrace}) {
      Throwable thrown = new Throwable();
      Object identity = new Backtraces(backtrace, stackTrace).identify(thrown);
      assertEquals(List.of(thrown.getStackTrace()), identity);
    }
  }
}
