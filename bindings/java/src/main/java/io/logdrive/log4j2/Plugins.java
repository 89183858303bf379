package io.logdrive.log4j2;

import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.Layout;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.plugins.util.PluginManager;
import org.apache.logging.log4j.core.config.plugins.util.PluginType;
import org.apache.logging.log4j.core.layout.PatternLayout;
import org.apache.logging.log4j.core.pattern.ConverterKeys;

/** Tells the application's code from that of Log4j and Spring Boot. */
final class Plugins {
  static final String SPRING_PACKAGE = "org.springframework.boot.logging.log4j2.";

  private static final String LOG4J_PACKAGE = Level.class.getName().replace("Level", "");
  private static final Pattern CONVERSION_WORD = Pattern.compile("%[-.0-9]*(\\p{L}\\w*)");
  private static final Pattern FOREIGN_LOOKUP = Pattern.compile("\\$\\{(?!(?:ctx|date|env|event|java|main|map|sys):)(\\w+):(?!-)");

  private Plugins() {}

  static boolean isStock(Class<?> type) {
    return type.getName().startsWith(LOG4J_PACKAGE) || type.getName().startsWith(SPRING_PACKAGE);
  }

  /** Returns a clause that names the application's code that a layout may run, or null. Both arguments may be null. */
  static String foreignCode(Layout<?> layout, Configuration configuration) {
    if (layout == null) {
      return null;
    }
    if (!(layout instanceof PatternLayout)) {
      return "which has the layout " + layout.getClass().getName();
    }

    String pattern = ((PatternLayout) layout).getConversionPattern();
    // The only public sign of a selector.
    if (pattern == null || !pattern.equals(layout.toString())) {
      return "whose layout has a pattern selector";
    }

    Matcher lookup = FOREIGN_LOOKUP.matcher(pattern);
    if (lookup.find()) {
      return "whose pattern has the lookup " + lookup.group(1);
    }

    Class<?> foreign = foreignConverter(pattern, configuration);
    return foreign == null ? null : "whose pattern has the converter " + foreign.getName();
  }

  /**
   * Returns whether a pattern may have the converter with this key. It searches the text, because a parsed
   * converter hides those in its options. Log4j accepts any prefix of a word.
   */
  static boolean mentions(String pattern, String key) {
    for (Matcher word = CONVERSION_WORD.matcher(pattern); word.find(); ) {
      if (word.group(1).startsWith(key)) {
        return true;
      }
    }
    return false;
  }

  private static Class<?> foreignConverter(String pattern, Configuration configuration) {
    PluginManager manager = new PluginManager(PatternLayout.KEY);
    manager.collectPlugins(configuration == null ? null : configuration.getPluginPackages());
    for (PluginType<?> plugin : manager.getPlugins().values()) {
      ConverterKeys keys = isStock(plugin.getPluginClass()) ? null : plugin.getPluginClass().getAnnotation(ConverterKeys.class);
      for (String key : keys == null ? new String[0] : keys.value()) {
        if (mentions(pattern, key)) {
          return plugin.getPluginClass();
        }
      }
    }
    return null;
  }
}
