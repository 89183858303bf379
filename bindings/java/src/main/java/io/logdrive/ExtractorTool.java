package io.logdrive;

import java.io.PrintWriter;
import java.util.spi.ToolProvider;

/** {@link Extractor} as the tool {@code logdrive}, for build programs. */
public final class ExtractorTool implements ToolProvider {
  /** Creates the tool. */
  public ExtractorTool() {}

  @Override
  public String name() {
    return "logdrive";
  }

  @Override
  public int run(PrintWriter out, PrintWriter errors, String... arguments) {
    return Extractor.run(out, errors, arguments);
  }
}
