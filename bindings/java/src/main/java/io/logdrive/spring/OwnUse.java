package io.logdrive.spring;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.springframework.boot.SpringApplication;
import org.springframework.core.io.Resource;
import org.springframework.core.io.support.PathMatchingResourcePatternResolver;
import org.springframework.core.io.support.ResourcePatternResolver;
import org.springframework.util.ClassUtils;
import org.springframework.util.StreamUtils;

/**
 * Finds out whether the URL is meant for a client or an appender that the application opens itself. Its
 * topic, such as one for audit records, must then not get the application's whole log.
 *
 * <p>Such a client may open at any later time, so this searches the packages that a component scan reads by
 * default. Of the appenders, only those of an access log, a SiftingAppender or a Routing start too late for
 * {@link Attachment#ownAppenders}.
 */
final class OwnUse {
  private static final String[] FILES = {
    "logback-spring.xml", "logback.xml", "logback-access-spring.xml", "logback-access.xml", "log4j2-spring.xml", "log4j2.xml"
  };

  private static final Pattern XML_COMMENT = Pattern.compile("<!--.*?-->", Pattern.DOTALL);
  /** An element whose appenders are created at their first record. */
  private static final Pattern TEMPLATE = Pattern.compile("(?is)<(sift|Routes)[\\s>].*?</\\1>");
  /** A class's reference to one that opens a client, or an appender in XML. */
  private static final Pattern OPENS_CLIENT =
      Pattern.compile("io/logdrive/(Logdrive(?!Exception)|jul/|log4j2/|logback/)|class=.io\\.logdrive\\.|<Logdrive\\s");
  /** A placeholder, a lookup of Log4j, or a {@code springProperty} of Logback. */
  private static final Pattern REFERENCE = Pattern.compile("(\\$\\{(spring:)?|source=.)logdrive\\.url");

  private boolean hasSearched;
  /** A file that opens a client, or null. */
  private String opener;
  /** Whether any file reads the property. */
  private boolean readsProperty;

  /** Returns the name of a file that uses the URL of these settings, or null. */
  String find(SpringApplication application, Settings settings) {
    if (settings.isForced) {
      return null;
    }

    if (!hasSearched) {
      hasSearched = true;
      ResourcePatternResolver resolver = new PathMatchingResourcePatternResolver(application.getClassLoader());
      for (String location : locations(application)) {
        search(resolver, location);
      }
    }

    // Every client reads the variable.
    return readsProperty || !settings.hasUrlProperty ? opener : null;
  }

  private static Set<String> locations(SpringApplication application) {
    Set<String> locations = new LinkedHashSet<>(Arrays.asList(FILES));
    for (Object source : application.getAllSources()) {
      if (source instanceof Class) {
        String folder = ClassUtils.classPackageAsResourcePath((Class<?>) source);
        // Every library is below the default package.
        locations.add(folder.isEmpty() ? "*.class" : folder + "/**/*.class");
      }
    }
    return locations;
  }

  private void search(ResourcePatternResolver resolver, String location) {
    try {
      for (Resource file : resolver.getResources(ResourcePatternResolver.CLASSPATH_ALL_URL_PREFIX + location)) {
        inspect(file);
      }
    } catch (IOException unreadable) {
      // Spring reports it, if the application needs these files.
    }
  }

  private void inspect(Resource file) throws IOException {
    String text;
    try (InputStream input = file.getInputStream()) {
      text = StreamUtils.copyToString(input, StandardCharsets.ISO_8859_1);
    }

    // Much faster than the patterns, and enough for nearly all files.
    if (!text.contains("ogdrive")) {
      return;
    }

    if (Arrays.asList(FILES).contains(file.getFilename())) {
      text = XML_COMMENT.matcher(text).replaceAll("");
      if (!file.getFilename().startsWith("logback-access") && !hasAppenderInTemplate(text)) {
        return;
      }
    }

    if (OPENS_CLIENT.matcher(text).find()) {
      opener = file.getFilename();
    }
    boolean asksEnvironment = hasConstant(text, "logdrive.url") && text.contains("springframework/core/env/Environment");
    boolean bindsPrefix = hasConstant(text, "logdrive") && text.contains("/ConfigurationProperties;");
    readsProperty |= asksEnvironment || bindsPrefix || REFERENCE.matcher(text).find();
  }

  private static boolean hasAppenderInTemplate(String xml) {
    Matcher template = TEMPLATE.matcher(xml);
    while (template.find()) {
      if (OPENS_CLIENT.matcher(template.group()).find()) {
        return true;
      }
    }
    return false;
  }

  /** In a class file, a string follows its length. */
  private static boolean hasConstant(String classFile, String constant) {
    return classFile.contains("\0" + (char) constant.length() + constant);
  }
}
