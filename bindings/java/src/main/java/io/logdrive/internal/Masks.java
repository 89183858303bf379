package io.logdrive.internal;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;

/**
 * Finds the appenders of an application that mask data, and tells what they show of an event. Not API.
 *
 * <p>logdrive's appender gets each event from its logger and runs their formatters itself. It therefore does not
 * depend on their queues, and sends an event once however many of them write it. The formatters run a few more times
 * for each record, on the calling thread, so a counter in their output skips numbers.
 *
 * <p>An appender masks if it has a replacement that can remove letters or digits; a converter, layout or encoder that
 * is not from the framework, Logstash or Elastic; a list of members to include or exclude; or a wrapper that rewrites.
 * A pattern that only omits or shortens parts does not. A non-additive logger whose appenders mask nothing is masked
 * like the root logger.
 *
 * @param <E> the event type
 */
public abstract class Masks<E> {
  /** Reloads and appenders for each tenant add formatters without end. */
  private static final int FORMATTERS_MAX = 256;
  /** Has the usual kinds of data that applications mask. */
  private static final String SAMPLE = "password=sample token=sample ada@example.com 4111111111111111 078-05-1120";

  private final Map<Object, Formatter<E>> formatters = new ConcurrentHashMap<>();

  /** Returns the appenders that decide what is sent of an event. Without any, it is sent whole. */
  protected abstract List<Mask<E>> find(E event);

  /** Returns the names of the loggers that have appenders. */
  protected abstract Collection<String> loggerNames();

  /** Returns an event that has only a message. */
  protected abstract E sample(String loggerName, String message);

  /** Returns whether this part of a formatter is a converter or a layout that is certain to mask nothing. */
  protected abstract boolean isHarmless(Object part);

  /** Returns what one of a mask's rewriters makes of an event. */
  protected abstract E rewrite(Object rewriter, E event);

  /** Returns the formatted message. */
  protected abstract String message(E event);

  /** Returns the MDC. */
  protected abstract Map<String, String> context(E event);

  /** Returns a view of the event with another message. */
  protected abstract E withMessage(E event, String message);

  /** Returns a view of the event with another MDC. */
  protected abstract E withContext(E event, Map<String, String> context);

  /** Returns what {@link #remember} has returned for this key, or null. */
  protected final Formatter<E> known(Object key) {
    return formatters.get(key);
  }

  /** Inspects an encoder or a layout. The key is the object that the application would replace to change it. */
  protected final Formatter<E> remember(Object key, Object source, Function<E, String> line) {
    if (formatters.size() >= FORMATTERS_MAX) {
      formatters.clear();
    }

    Formatter<E> formatter = new Formatter<>(source, this::isHarmless, line);
    formatters.put(key, formatter);
    return formatter;
  }

  /** Returns the names of a logger's appenders that are certain to mask differently, or an empty set. */
  public final Set<String> conflict() {
    for (String logger : loggerNames()) {
      E sample = sample(logger, SAMPLE);
      Map<String, Object> rules = new TreeMap<>();
      Map<String, Object> messages = new TreeMap<>();

      for (Mask<E> mask : find(sample)) {
        boolean hasRules = mask.formatter != null && !mask.formatter.inspection.rules.isEmpty();
        if (hasRules) {
          rules.put(mask.appender, mask.formatter.inspection.rules);
        }

        // Other code may do something else than mask, so it counts only if it changes the sample.
        String message = shownOfSample(mask, sample);
        if (!message.contains(SAMPLE)) {
          messages.put(mask.appender, message);
        } else if (hasRules) {
          messages.put(mask.appender, SAMPLE);
        }
      }

      for (Map<String, Object> evidence : Arrays.asList(rules, messages)) {
        if (new HashSet<>(evidence.values()).size() > 1) {
          return evidence.keySet();
        }
      }
    }
    return Collections.emptySet();
  }

  private String shownOfSample(Mask<E> mask, E sample) {
    try {
      return show(Collections.singletonList(mask), sample).message;
    } catch (RuntimeException needsRealEvent) {
      return SAMPLE;
    }
  }

  /** Returns what these appenders, of which there is at least one, show of an event. */
  public final Shown<E> show(List<Mask<E>> masks, E event) {
    List<Object> applied = new ArrayList<>();
    E rewritten = event;
    for (Mask<E> mask : masks) {
      for (Object rewriter : mask.rewriters) {
        if (!applied.contains(rewriter)) {
          applied.add(rewriter);
          rewritten = rewrite(rewriter, rewritten);
        }
      }
    }
    return new Shown<>(this, masks, rewritten);
  }
}
