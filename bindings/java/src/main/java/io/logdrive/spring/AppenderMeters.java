package io.logdrive.spring;

import io.logdrive.micrometer.LogdriveMetrics;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;

/** The bean that Actuator binds to its registries, after the application's own binders. */
final class AppenderMeters implements MeterBinder {
  private AppenderMeters() {}

  /** Returns an {@code Object}, so that the caller can be loaded without Micrometer. */
  static Object create() {
    return new AppenderMeters();
  }

  /** Leaves the names to an application that publishes them itself: Prometheus refuses a second set of tags. */
  @Override
  public void bindTo(MeterRegistry registry) {
    if (registry.find("logdrive.records.accepted").meter() == null) {
      new LogdriveMetrics().bindTo(registry);
    }
  }
}
