package io.logdrive;

import java.io.IOException;
import java.io.PrintWriter;
import java.nio.file.Paths;

/** The jar's command, which copies the native library to a directory: {@code extract DIRECTORY}. */
public final class Extractor {
  private Extractor() {}

  /** Runs the command and exits. */
  public static void main(String[] arguments) {
    System.exit(run(new PrintWriter(System.out, true), new PrintWriter(System.err, true), arguments));
  }

  static int run(PrintWriter out, PrintWriter errors, String... arguments) {
    if (arguments.length != 2 || !arguments[0].equals("extract")) {
      errors.println("usage: java -jar logdrive.jar extract DIRECTORY");
      return 2;
    }

    try {
      out.println(NativeLibrary.copyTo(Paths.get(arguments[1])));
      return 0;
    } catch (IOException failed) {
      errors.println("logdrive: cannot extract the native library to " + arguments[1] + ": " + failed);
      return 1;
    }
  }
}
