package io.logdrive.support;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;

/**
 * Limits on time, which hold only on an idle machine. A test with one needs {@code @Tag("timed")}:
 * {@code .ci/timing} runs those one at a time with {@code TEST_TIMING=1}, which enforces the limits.
 */
public final class Timing {
  private Timing() {}

  /** Fails if limits are enforced and {@code taken} is not below {@code limit}. */
  public static void assertBelow(Duration limit, Duration taken, String what) {
    if ("1".equals(System.getenv("TEST_TIMING"))) {
      assertTrue(taken.compareTo(limit) < 0, () -> what + " took " + taken + ", and the limit is " + limit);
    }
  }
}
