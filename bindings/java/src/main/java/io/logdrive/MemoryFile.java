package io.logdrive;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_INT;

import java.io.IOException;
import java.lang.foreign.Arena;
import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.Linker;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.nio.file.Path;

/** Creates files that belong to no mount, so that {@code noexec} does not apply to them. */
final class MemoryFile {
  private static final String FUNCTION = "memfd_create";
  private static final int MFD_CLOEXEC = 1;

  private MemoryFile() {}

  /**
   * Returns the path of a new, empty file. It stays open: the dynamic linker would mistake a later
   * library with the same path for this one.
   */
  static Path create(String name) throws IOException {
    int descriptor = open(name);
    if (descriptor < 0) {
      throw new IOException(FUNCTION + " failed");
    }

    Path descriptors = Path.of("/proc/self/fd").toRealPath();
    return descriptors.resolve(Integer.toString(descriptor));
  }

  @SuppressWarnings("restricted")
  private static int open(String name) throws IOException {
    try (Arena arena = Arena.ofConfined()) {
      Linker linker = Linker.nativeLinker();
      MemorySegment address = linker.defaultLookup().findOrThrow(FUNCTION);
      MethodHandle function = linker.downcallHandle(address, FunctionDescriptor.of(JAVA_INT, ADDRESS, JAVA_INT));
      return (int) function.invokeExact(arena.allocateFrom(name), MFD_CLOEXEC);
    } catch (Throwable failed) { // a method handle declares Throwable
      throw new IOException(failed);
    }
  }
}
