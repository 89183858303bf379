package io.logdrive.support;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;

/** Loads the class path again, with one member of one class renamed, as another version might have it. */
public final class RenamingLoader extends URLClassLoader {
  private final String className;
  private final String member;

  /** No other class may refer to the member. */
  public RenamingLoader(String className, String member) throws IOException {
    super(new URL[0], getPlatformClassLoader());
    this.className = className;
    this.member = member;
    for (String entry : System.getProperty("java.class.path").split(File.pathSeparator)) {
      addURL(new File(entry).toURI().toURL());
    }
  }

  @Override
  protected Class<?> findClass(String name) throws ClassNotFoundException {
    if (!name.equals(className)) {
      return super.findClass(name);
    }
    try (InputStream file = getResourceAsStream(name.replace('.', '/') + ".class")) {
      // A constant of the class file starts with its length.
      String prefix = "\0" + (char) member.length();
      String text = new String(file.readAllBytes(), StandardCharsets.ISO_8859_1);
      byte[] bytes = text.replace(prefix + member, prefix + "_".repeat(member.length())).getBytes(StandardCharsets.ISO_8859_1);
      return defineClass(name, bytes, 0, bytes.length);
    } catch (IOException unreadable) {
      throw new ClassNotFoundException(name, unreadable);
    }
  }
}
