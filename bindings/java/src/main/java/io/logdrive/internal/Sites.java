package io.logdrive.internal;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiFunction;

/**
 * The statements that an appender has seen, by logger and template.
 *
 * <p>A text that is built at run time names no statement, so all those of a logger count as one. A
 * text is taken for a constant if it arrives twice as the same object, or has placeholders. That
 * guess only groups calls: {@link Captions} decides what reports show. Many built texts can defeat
 * it, so where a rate limit may then suppress a quiet statement, the JVM is asked too.
 *
 * @param <T> what is kept for a statement
 */
final class Sites<T> {
  private static final int COUNT_MAX = 8192;
  private static final int CHARS_MAX = 1024;
  /** A logger with this many statements may be building its templates too. */
  private static final int TRUSTED_MAX = 64;
  private static final int RECENT = 16;
  /** Each check of a built text leaves garbage in the JVM's string table. */
  private static final int CHECKS_PER_SECOND_MAX = 4096;

  private final Map<String, OfLogger> loggers = new ConcurrentHashMap<>();
  private final AtomicInteger count = new AtomicInteger();
  private final BiFunction<Statement, String, T> factory;
  private volatile T other;
  // Written without a lock: a lost update only allows a few more checks.
  private long checkedSecond;
  private int checks;

  private final class OfLogger {
    final Map<String, T> byTemplate = new ConcurrentHashMap<>();
    /** Written without a lock: a lost entry only delays a statement's own site. */
    final String[] recent = new String[RECENT];
    final T any;

    OfLogger(String name) {
      count.incrementAndGet();
      any = factory.apply(new Statement(name, null), Captions.ANY_MESSAGE);
    }
  }

  /** The factory gets a statement, and the text that identifies it. */
  Sites(BiFunction<Statement, String, T> factory) {
    this.factory = factory;
  }

  /**
   * See {@link AppenderCore#admit}. The strings may be null.
   *
   * @param mayBeLimited whether the site may decide if the event is logged
   */
  T find(String loggerName, String template, boolean isMasked, boolean mayBeLimited) {
    String name = loggerName == null ? "" : loggerName;
    OfLogger logger = loggers.get(name);
    if (logger == null) {
      if (count.get() >= COUNT_MAX) {
        return other();
      }
      logger = loggers.computeIfAbsent(name, OfLogger::new);
    }

    if (template == null || template.isEmpty() || template.length() > CHARS_MAX) {
      return logger.any;
    }
    T known = logger.byTemplate.get(template);
    return known != null ? known : add(logger, name, template, isMasked, mayBeLimited);
  }

  private T other() {
    if (other == null) {
      other = factory.apply(new Statement("", null), Captions.ANY_MESSAGE);
    }
    return other;
  }

  private T add(OfLogger logger, String name, String template, boolean isMasked, boolean mayBeLimited) {
    if (count.get() >= COUNT_MAX) {
      return logger.any;
    }

    int slot = template.hashCode() & (RECENT - 1);
    boolean isRepeated = logger.recent[slot] == template;
    boolean isConstant = isRepeated || (logger.byTemplate.size() < TRUSTED_MAX && hasPlaceholder(template));
    if (!isConstant && mayBeLimited) {
      isConstant = checkIsLiteral(template);
    }
    if (!isConstant) {
      logger.recent[slot] = template;
      return logger.any;
    }

    count.incrementAndGet();
    T site = factory.apply(new Statement(name, template), isMasked ? masked(template) : template);
    logger.byTemplate.put(template, site);
    return site;
  }

  /** Returns false without a check once this second's checks are used up. */
  private boolean checkIsLiteral(String template) {
    long second = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime());
    if (second != checkedSecond) {
      checkedSecond = second;
      checks = 0;
    }
    if (checks >= CHECKS_PER_SECOND_MAX) {
      return false;
    }
    checks++;
    return Captions.isLiteral(template);
  }

  /** The hash counts as a literal only if the template is one: it could give away a short value. */
  private static String masked(String template) {
    String hash = Integer.toHexString(template.hashCode());
    return Captions.isLiteral(template) ? ("#" + hash).intern() : "#" + hash;
  }

  private static boolean hasPlaceholder(String template) {
    return template.indexOf('{') >= 0 && (template.contains("{}") || template.contains("{0"));
  }
}
