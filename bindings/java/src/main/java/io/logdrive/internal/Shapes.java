package io.logdrive.internal;

import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;

/**
 * An appender's descriptor IDs. Each statement has a tree, in which a call takes one step for each thing
 * that decides its descriptor. A known path takes no lock and allocates nothing.
 */
final class Shapes {
  private static final int COUNT_MAX = 32 << 10;
  private static final int BRANCHES_MAX = 64;
  /** The ID of a shape that has not been registered. The core's IDs are above 255, and 0 is a failure. */
  static final long UNREGISTERED = 1;

  /** Where every path ends that exceeds the limits. */
  private static final Shape OVERFLOW = new Shape(null, 0, null, 0);

  private final Map<Statement, Shape> roots = new ConcurrentHashMap<>();
  private volatile int count;

  static final class Shape {
    private final Object key;
    private final int number;
    private final Shape sibling;
    private volatile Shape child;

    volatile long id;

    private Shape(Object key, int number, Shape sibling, long id) {
      this.key = key;
      this.number = number;
      this.sibling = sibling;
      this.id = id;
    }
  }

  /** {@link Sites} bounds the statements. */
  Shape root(Statement statement) {
    Shape root = statement.latestRoot;
    if (root == null || root.key != this) {
      root = roots.computeIfAbsent(statement, absent -> new Shape(this, 0, null, UNREGISTERED));
      statement.latestRoot = root;
    }
    return root;
  }

  /** Takes one step. The key may be null. */
  Shape next(Shape from, Object key, int number) {
    int branches = 0;
    for (Shape each = from.child; each != null; each = each.sibling) {
      if (each.number == number && Objects.equals(each.key, key)) {
        return each;
      }
      branches++;
    }
    return from == OVERFLOW || branches >= BRANCHES_MAX || count >= COUNT_MAX ? OVERFLOW : add(from, key, number);
  }

  /** Two threads may both add a step. They then register the same descriptor. */
  private synchronized Shape add(Shape parent, Object key, int number) {
    count++;
    Shape added = new Shape(key, number, parent.child, UNREGISTERED);
    parent.child = added;
    return added;
  }
}
