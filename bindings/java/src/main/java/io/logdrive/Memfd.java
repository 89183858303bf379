package io.logdrive;

import java.io.File;
import java.io.IOException;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodType;
import java.lang.reflect.Array;
import java.nio.Buffer;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Optional;

/**
 * Calls {@code memfd_create} through the JDK's foreign function API. It uses reflection, because it is
 * compiled for Java 8. It needs no other class of the jar, so that a child JVM can run a copy of it.
 */
final class Memfd {
  private static final String FUNCTION = "memfd_create";
  private static final ByteBuffer NAME = terminated("liblogdrive_jni.so");
  private static final int MFD_CLOEXEC = 1;

  private Memfd() {}

  /** For Java 17: prints the path of a new file, and keeps it open until standard input ends. */
  public static void main(String[] arguments) throws Throwable {
    Class<?> segmentClass = incubating("MemorySegment");
    Object segment = segmentClass.getMethod("ofByteBuffer", ByteBuffer.class).invoke(null, NAME);
    Object address = segmentClass.getMethod("address").invoke(segment);
    System.out.println(path((Integer) incubatingFunction().invokeWithArguments(address, MFD_CLOEXEC)));
    System.in.read();
  }

  /** For Java 21 and newer: returns the path of a new file. */
  static String create() throws IOException {
    try {
      Object segment = foreign("MemorySegment").getMethod("ofBuffer", Buffer.class).invoke(null, NAME);
      return path((Integer) function().invokeWithArguments(segment, MFD_CLOEXEC));
    } catch (ClassNotFoundException | NoSuchMethodException absent) {
      throw new IOException("this version of Java cannot call " + FUNCTION, absent);
    } catch (Throwable failed) { // a method handle declares Throwable
      throw new IOException(failed);
    }
  }

  private static ByteBuffer terminated(String text) {
    ByteBuffer bytes = ByteBuffer.allocateDirect(text.length() + 1);
    bytes.duplicate().put(text.getBytes(StandardCharsets.US_ASCII));
    return bytes;
  }

  private static String path(int descriptor) throws IOException {
    if (descriptor < 0) {
      throw new IOException(FUNCTION + " failed");
    }
    return new File("/proc/self/fd").getCanonicalPath() + "/" + descriptor;
  }

  private static MethodHandle function() throws ReflectiveOperationException {
    Class<?> linkerClass = foreign("Linker");
    Object linker = linkerClass.getMethod("nativeLinker").invoke(null);
    Object lookup = linkerClass.getMethod("defaultLookup").invoke(linker);
    Optional<?> address = (Optional<?>) foreign("SymbolLookup").getMethod("find", String.class).invoke(lookup, FUNCTION);

    Class<?> layouts = foreign("ValueLayout");
    Class<?> signatureClass = foreign("FunctionDescriptor");
    Object signature =
        signature(signatureClass, foreign("MemoryLayout"), layouts.getField("ADDRESS").get(null), layouts.getField("JAVA_INT").get(null));
    Object options = Array.newInstance(foreign("Linker$Option"), 0);
    return (MethodHandle)
        linkerClass
            .getMethod("downcallHandle", foreign("MemorySegment"), signatureClass, options.getClass())
            .invoke(linker, address.get(), signature, options);
  }

  private static MethodHandle incubatingFunction() throws ReflectiveOperationException {
    Class<?> linkerClass = incubating("CLinker");
    Object linker = linkerClass.getMethod("getInstance").invoke(null);
    Object lookup = linkerClass.getMethod("systemLookup").invoke(null);
    Optional<?> address = (Optional<?>) incubating("SymbolLookup").getMethod("lookup", String.class).invoke(lookup, FUNCTION);

    Class<?> signatureClass = incubating("FunctionDescriptor");
    Object signature =
        signature(
            signatureClass, incubating("MemoryLayout"), linkerClass.getField("C_POINTER").get(null), linkerClass.getField("C_INT").get(null));
    MethodType type = MethodType.methodType(int.class, incubating("MemoryAddress"), int.class);
    return (MethodHandle)
        linkerClass
            .getMethod("downcallHandle", incubating("Addressable"), MethodType.class, signatureClass)
            .invoke(linker, address.get(), type, signature);
  }

  /** Describes {@code int (const char *, int)}. */
  private static Object signature(Class<?> signatureClass, Class<?> layoutClass, Object pointer, Object integer)
      throws ReflectiveOperationException {
    Object parameters = Array.newInstance(layoutClass, 2);
    Array.set(parameters, 0, pointer);
    Array.set(parameters, 1, integer);
    return signatureClass.getMethod("of", layoutClass, parameters.getClass()).invoke(null, integer, parameters);
  }

  private static Class<?> foreign(String name) throws ClassNotFoundException {
    return Class.forName("java.lang.foreign." + name);
  }

  private static Class<?> incubating(String name) throws ClassNotFoundException {
    return Class.forName("jdk.incubator.foreign." + name);
  }
}
