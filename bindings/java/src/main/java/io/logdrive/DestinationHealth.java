package io.logdrive;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/** The statistics and problems of one destination. See {@link Client#health}. */
public final class DestinationHealth {
  private final String name;
  private final Stats stats;
  private final List<Problem> problems;

  DestinationHealth(String name, Stats stats, List<Problem> problems) {
    this.name = name;
    this.stats = stats;
    this.problems = Collections.unmodifiableList(problems);
  }

  /** Reads the name, the statistics, the number of problems, and the kind and message of each. */
  static DestinationHealth read(ByteBuffer reply) {
    String name = Native.string(reply);
    Stats stats = new Stats(Native.string(reply).getBytes(StandardCharsets.UTF_8));
    List<Problem> problems = new ArrayList<>();
    for (long left = reply.getLong(); left > 0; left--) {
      problems.add(new Problem(Native.string(reply), Native.string(reply)));
    }
    return new DestinationHealth(name, stats, problems);
  }

  /** Returns {@code main} for the client's URL, or the NAME of the option {@code destination.NAME}. */
  public String name() {
    return name;
  }

  /** Returns the destination's metrics. Refused calls are counted only for {@code main}. */
  public Stats stats() {
    return stats;
  }

  /** Returns what is wrong, the most serious first. Empty if the destination is healthy. */
  public List<Problem> problems() {
    return problems;
  }

  @Override
  public String toString() {
    return name + " " + problems;
  }
}
