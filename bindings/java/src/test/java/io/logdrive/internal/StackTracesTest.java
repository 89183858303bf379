package io.logdrive.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.stream.Stream;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class StackTracesTest {
  private static Exception nested(int depth) {
    return depth == 0 ? new IOException("root\ncause") : new IllegalStateException(null, nested(depth - 1));
  }

  @SuppressWarnings("serial")
  static Stream<Throwable> throwables() {
    Exception suppressing = nested(1);
    suppressing.addSuppressed(nested(2));
    suppressing.getSuppressed()[0].addSuppressed(nested(0));
    suppressing.getCause().addSuppressed(nested(1));
    Exception cycle = nested(1);
    cycle.getCause().initCause(cycle);
    Exception frameless = nested(1);
    frameless.setStackTrace(new StackTraceElement[0]);
    Exception masking =
        new Exception("secret") {
          @Override
          public void printStackTrace(PrintWriter out) {
            out.print("masked");
          }
        };
    Exception hiding =
        new Exception() {
          @Override
          public StackTraceElement[] getStackTrace() {
            return new StackTraceElement[0];
          }
        };
    return Stream.of(nested(0), nested(3), suppressing, cycle, frameless, masking, new Exception(masking), new Exception(hiding));
  }

  @ParameterizedTest
  @MethodSource("throwables")
  void theTextIsThatOfPrintStackTrace(Throwable thrown) {
    StringWriter expected = new StringWriter();
    thrown.printStackTrace(new PrintWriter(expected, true));
    assertEquals(expected.toString(), StackTraces.of(thrown));
    assertEquals(expected.toString(), StackTraces.of(thrown), "with cached frames");
  }
}
