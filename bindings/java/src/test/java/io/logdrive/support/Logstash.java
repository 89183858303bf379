package io.logdrive.support;

import java.util.Arrays;
import net.logstash.logback.encoder.LogstashEncoder;

/** The XML for the release of Logstash's encoder that is on the class path. */
public final class Logstash {
  private Logstash() {}

  /** Returns the element for a masking decorator with these rules. */
  public static String maskingDecorator(String rules) {
    // Version 9 has renamed the element, and Logback ignores one that the encoder does not know.
    boolean isRenamed = Arrays.stream(LogstashEncoder.class.getMethods()).anyMatch(it -> it.getName().equals("addDecorator"));
    String element = isRenamed ? "decorator" : "jsonGeneratorDecorator";

    return "<%1$s class='net.logstash.logback.mask.MaskingJsonGeneratorDecorator'>%2$s</%1$s>".formatted(element, rules);
  }
}
