package io.logdrive;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Arrays;
import java.util.Random;
import org.junit.jupiter.api.Test;

/** A list that repeats the previous call's strings has the same bytes as a new list. */
class RawValuesTest {
  private static final long SEED = Long.getLong("seed", 1);
  private static final int CALLS = 20_000;
  private static final int VALUES_MAX = 40;
  /** Several have the same length in one of the charsets, so that the strings behind them stay in place. */
  private static final String[] TEXTS = {"", "a", "b", "ab", "cd", "ß", "aß", "😀", "\ud83d", "main", "x".repeat(60), "y".repeat(1100)};
  /** The list releases its array after a call with this text. */
  private static final String HUGE = "z".repeat(40_000);

  private final Random random = new Random(SEED);
  private final RawValues reused = new RawValues();
  private int repeats;

  private enum Owner {
    UTF_8,
    ASCII
  }

  private enum Kind {
    INTEGER,
    STRING,
    KEPT_STRING
  }

  private record Value(Kind kind, String source, int number) {
    String text() {
      return number == 0 ? source : source + number;
    }
  }

  private <T> T pick(T[] all) {
    return all[random.nextInt(all.length)];
  }

  private Value nextValue() {
    Kind kind = random.nextBoolean() ? Kind.KEPT_STRING : pick(Kind.values());
    return new Value(kind, pick(TEXTS), random.nextInt(3));
  }

  private void fill(RawValues list, Owner owner, Value[] values) {
    list.clear();
    list.begin();
    if (owner == Owner.ASCII) {
      list.useAscii();
    }

    for (Value value : values) {
      if (value.kind == Kind.INTEGER) {
        list.add(value.number);
      } else if (value.kind == Kind.STRING) {
        list.add(new StringBuilder(value.text()));
      } else if (list.repeat(owner, value.source, value.number)) {
        repeats++;
      } else {
        list.add(value.text());
        list.keep(owner, value.source, value.number);
      }
    }
  }

  private static byte[] bytes(RawValues list) {
    int start = list.finish();
    return Arrays.copyOfRange(list.buffer.bytes, start, list.buffer.length);
  }

  @Test
  void randomCallsHaveTheBytesOfANewList() {
    Value[] values = new Value[VALUES_MAX];
    Arrays.setAll(values, at -> nextValue());
    Owner owner = Owner.UTF_8;

    for (int call = 0; call < CALLS; call++) {
      values[random.nextInt(VALUES_MAX)] = nextValue();
      if (random.nextInt(10) == 0) {
        owner = pick(Owner.values());
      }
      int count = random.nextBoolean() ? VALUES_MAX : random.nextInt(VALUES_MAX);
      Value[] passed = Arrays.copyOf(values, count);

      RawValues fresh = new RawValues();
      fill(fresh, owner, passed);
      fill(reused, owner, passed);
      assertArrayEquals(bytes(fresh), bytes(reused), "call " + call + " with seed " + SEED);

      // A logger appends the record's key.
      reused.buffer.append(random.nextInt(50) == 0 ? HUGE : pick(TEXTS));
    }
    assertTrue(repeats > CALLS, "only " + repeats + " strings were repeated");
  }
}
