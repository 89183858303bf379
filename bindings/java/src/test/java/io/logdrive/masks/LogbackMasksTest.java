package io.logdrive.masks;

import static java.nio.charset.StandardCharsets.UTF_8;
import static net.logstash.logback.argument.StructuredArguments.keyValue;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.PatternLayout;
import ch.qos.logback.classic.encoder.PatternLayoutEncoder;
import ch.qos.logback.classic.joran.JoranConfigurator;
import ch.qos.logback.classic.pattern.ClassicConverter;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.spi.LoggingEvent;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import ch.qos.logback.core.Appender;
import ch.qos.logback.core.AppenderBase;
import ch.qos.logback.core.OutputStreamAppender;
import ch.qos.logback.core.pattern.CompositeConverter;
import ch.qos.logback.core.pattern.color.ForegroundCompositeConverterBase;
import ch.qos.logback.core.spi.AppenderAttachable;
import ch.qos.logback.core.spi.AppenderAttachableImpl;
import com.fasterxml.jackson.databind.JsonNode;
import io.logdrive.Code;
import io.logdrive.internal.DeclaredRedaction;
import io.logdrive.logback.LogbackLoggers;
import io.logdrive.logback.LogbackMasks;
import io.logdrive.logback.LogdriveAppender;
import io.logdrive.support.Logstash;
import java.io.ByteArrayInputStream;
import java.time.Duration;
import java.util.Arrays;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class LogbackMasksTest extends MasksContract {
  private static final String LOGSTASH = "<encoder class='net.logstash.logback.encoder.LogstashEncoder'>%s</encoder>";

  private final LoggerContext context = new LoggerContext();
  private final LogdriveAppender ours = new LogdriveAppender();

  static String mask(String text) {
    return text.replaceAll("DE\\d+", "****");
  }

  public static class AccountConverter extends ClassicConverter {
    @Override
    public String convert(ILoggingEvent event) {
      return mask(event.getFormattedMessage());
    }
  }

  public static class HostConverter extends ClassicConverter {
    @Override
    public String convert(ILoggingEvent event) {
      return "till";
    }
  }

  /** As JHipster generates one for each application. */
  public static class CRLFLogConverter extends CompositeConverter<ILoggingEvent> {
    @Override
    protected String transform(ILoggingEvent event, String text) {
      return text.replaceAll("[\n\r\t]", "_");
    }
  }

  public static class GreenConverter extends ForegroundCompositeConverterBase<ILoggingEvent> {
    @Override
    protected String getForegroundColorCode(ILoggingEvent event) {
      return "32";
    }
  }

  /** SkyWalking's only registers its converters. */
  public static class TracingLayout extends PatternLayout {}

  public static class AccountLayout extends PatternLayout {
    @Override
    public String doLayout(ILoggingEvent event) {
      return mask(super.doLayout(event));
    }
  }

  public static class AccountEncoder extends PatternLayoutEncoder {
    @Override
    public byte[] encode(ILoggingEvent event) {
      return mask(new String(super.encode(event), UTF_8)).getBytes(UTF_8);
    }
  }

  public static class RewritingAppender extends AppenderBase<ILoggingEvent> implements AppenderAttachable<ILoggingEvent> {
    private final AppenderAttachableImpl<ILoggingEvent> appenders = new AppenderAttachableImpl<>();

    @Override
    protected void append(ILoggingEvent event) {
      var logger = ((LoggerContext) context).getLogger(event.getLoggerName());
      appenders.appendLoopOnAppenders(new LoggingEvent("", logger, event.getLevel(), mask(event.getFormattedMessage()), null, null));
    }

    @Override
    public void addAppender(Appender<ILoggingEvent> appender) {
      appenders.addAppender(appender);
    }

    @Override
    public Iterator<Appender<ILoggingEvent>> iteratorForAppenders() {
      return appenders.iteratorForAppenders();
    }

    @Override
    public Appender<ILoggingEvent> getAppender(String name) {
      return appenders.getAppender(name);
    }

    @Override
    public boolean isAttached(Appender<ILoggingEvent> appender) {
      return appenders.isAttached(appender);
    }

    @Override
    public void detachAndStopAllAppenders() {
      appenders.detachAndStopAllAppenders();
    }

    @Override
    public boolean detachAppender(Appender<ILoggingEvent> appender) {
      return appenders.detachAppender(appender);
    }

    @Override
    public boolean detachAppender(String name) {
      return appenders.detachAppender(name);
    }
  }

  private String encoding(String name, String encoder) {
    return "<appender name='%s' class='ch.qos.logback.core.FileAppender'><file>%s</file>%s</appender>".formatted(name, file(name), encoder);
  }

  private static String wrapper(String type, String inner) {
    return "<appender name='wrapper' class='%s'><appender-ref ref='%s'/></appender>".formatted(type, inner);
  }

  @Override
  String appender(String name, String pattern) {
    // Logback reads %ex{0} as the message without its frames.
    return encoding(name, "<encoder><pattern>" + pattern.replace("%ex{0}", "%nopex") + "</pattern></encoder>");
  }

  @Override
  String replace(String pattern, String regex) {
    return "%replace(" + pattern + "){'" + regex + "', '****'}";
  }

  @Override
  void configure(String appenders, String... ofRoot) throws Exception {
    String xml =
        """
        <configuration>
          <conversionRule conversionWord="account" converterClass="%1$s$AccountConverter"/>
          <conversionRule conversionWord="host" converterClass="%1$s$HostConverter"/>
          <conversionRule conversionWord="crlf" converterClass="%1$s$CRLFLogConverter"/>
          <conversionRule conversionWord="paint" converterClass="%1$s$GreenConverter"/>
          %2$s
          <logger name="audit" additivity="false"><appender-ref ref="audit"/></logger>
          <logger name="muted" additivity="false"/>
          <logger name="twice"><appender-ref ref="%3$s"/></logger>
          <root level="INFO">%4$s</root>
        </configuration>
        """;
    String references = Arrays.stream(ofRoot).map("<appender-ref ref='%s'/>"::formatted).collect(Collectors.joining());
    String all = appenders + appender("audit", "%m%n");
    String text = xml.formatted(getClass().getName(), all, ofRoot[0], references);

    context.setMDCAdapter(new LogbackMDCAdapter());
    JoranConfigurator configurator = new JoranConfigurator();
    configurator.setContext(context);
    configurator.doConfigure(new ByteArrayInputStream(text.getBytes(UTF_8)));

    ours.setContext(context);
    ours.setUrl(receiver.url() + options);
    connection = new LogbackLoggers(context, new LogbackMasks(context), ours);
  }

  @Override
  void log(String logger, Throwable thrown, String template, Object... arguments) {
    context.getMDCAdapter().setContextMap(CONTEXT);
    context.getLogger(logger).atInfo().setCause(thrown).log(template, arguments);
  }

  @Override
  void stop() {
    assertEquals(Code.OK, ours.client().flush(Duration.ofMinutes(1)));
    context.stop();
  }

  @Test
  void aConverterThatReadsTheMessageIsFollowed() throws Exception {
    configure(appender("own", "%X{user} %account%n%nopex"), "own");
    JsonNode record = payment();

    assertEquals("paid \"7\" from ****", record.get("value").asText());
    assertEquals(Set.of("user"), contextOf(record));
  }

  @Test
  void anotherConverterColoursAndPlainJsonChangeNoRecord() throws Exception {
    configure(appender("own", "%host %highlight(%p %m) %n") + encoding("json", LOGSTASH.formatted("")), "own", "json");

    assertWhole(payment());
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "<encoder class='ch.qos.logback.core.encoder.LayoutWrappingEncoder'><layout class='%sLayout'>%s</layout></encoder>",
        "<encoder class='%sEncoder'>%s</encoder>"
      })
  void aLayoutOrAnEncoderIsFollowedBehindAQueue(String encoder) throws Exception {
    String own = encoding("own", encoder.formatted(getClass().getName() + "$Account", "<pattern>%red(%X{user}) %X{account} %m%n</pattern>"));
    configure(own + wrapper("ch.qos.logback.classic.AsyncAppender", "own"), "wrapper");

    assertMasked(payment(), "user");
  }

  @ParameterizedTest
  @ValueSource(strings = {"%crlf(%m) %n", "%paint(%m) %n"})
  void aConverterForLineBreaksOrColoursChangesNoRecord(String pattern) throws Exception {
    configure(appender("own", pattern), "own");

    assertWhole(payment());
  }

  @Test
  void aMaskInsideSuchAConverterIsFollowed() throws Exception {
    configure(appender("own", "%crlf(%account) %n%nopex"), "own");

    assertEquals("paid \"7\" from ****", payment().get("value").asText());
  }

  @Test
  void aLayoutThatOnlyAddsConvertersChangesNoRecord() throws Exception {
    String layout = "<layout class='" + TracingLayout.class.getName() + "'><pattern>%host %m%n</pattern></layout>";
    configure(encoding("own", "<encoder class='ch.qos.logback.core.encoder.LayoutWrappingEncoder'>" + layout + "</encoder>"), "own");

    assertWhole(payment());
  }

  @Test
  void differentListsOfEntriesAreNoConflict() throws Exception {
    String first = encoding("first", LOGSTASH.formatted("<excludeMdcKeyName>pin</excludeMdcKeyName>"));
    String second = encoding("second", LOGSTASH.formatted("<excludeMdcKeyName>session</excludeMdcKeyName>"));
    configure(first + second, "first", "second");

    assertEquals(Set.of(), connection.conflict());
    assertEquals(Set.of("account", "order", "user"), contextOf(payment()));
  }

  @Test
  void theSameMaskInAPatternAndInLogstashsDecoratorIsNoConflict() throws Exception {
    // This also matches the card number of logdrive's sample.
    String regex = "(DE|4111)[0-9]+";
    String decorator = Logstash.maskingDecorator("<value>%s</value>");
    String json = encoding("json", LOGSTASH.formatted(decorator.formatted(regex.replace("(", "(?:"))));
    configure(appender("text", replace("%X{user} %m%n%ex", regex)) + json, "text", "json");

    assertEquals(Set.of(), connection.conflict());
    assertMasked(payment(), "user");
  }

  @Test
  void logstashsDecoratorMasksValuesAndPaths() throws Exception {
    String decorator = Logstash.maskingDecorator("<path>pin</path><path>card</path><value>DE\\d+</value>");
    configure(encoding("own", LOGSTASH.formatted(decorator)), "own");

    context.getLogger("shop").atInfo().addKeyValue("items", 3).log("sold", keyValue("card", "4111"), keyValue("shelf", List.of("a", "b")));
    JsonNode record = payment();

    assertMasked(record, "order", "session", "user");
    String sold = receiver.record("sold");
    assertTrue(sold.contains("\"items\"") && sold.contains("\"shelf\"") && !sold.contains("\"card\""), sold);
  }

  @Test
  void anEntryThatLogstashExcludesIsNotSent() throws Exception {
    configure(encoding("own", LOGSTASH.formatted("<excludeMdcKeyName>pin</excludeMdcKeyName>")), "own");

    assertEquals(Set.of("account", "order", "session", "user"), contextOf(payment()));
  }

  @Test
  void aMaskedMessageIsFoundBesideAMemberThatChangesWithEachLine() throws Exception {
    String decorator = Logstash.maskingDecorator("<value>DE\\d+</value>");
    String sequence = "<provider class='net.logstash.logback.composite.loggingevent.SequenceJsonProvider'/>";
    configure(encoding("own", LOGSTASH.formatted(decorator + sequence)), "own");

    assertMasked(payment(), "order", "pin", "session", "user");
  }

  @Test
  void aKeyValuePairWithTheUnderscoreOfGelfIsShown() throws Exception {
    configure(appender("own", masked("%m") + " _%kvp%n"), "own");

    context.getLogger("shop").atInfo().addKeyValue("items", 3).log("sold");
    stop();

    String sold = receiver.record("sold");
    assertTrue(sold.contains("\"items\":\"3\""), sold);
  }

  @Test
  void stoppingTheAppendersOfANonAdditiveLoggerEndsNoDelivery() throws Exception {
    configure(appender("own", "%m%n"), "own");
    var audit = context.getLogger("audit");
    var file = audit.getAppender("audit");

    // As an application does that gives each job a file.
    audit.detachAndStopAllAppenders();
    log("shop", null, "first");

    audit.addAppender(file);
    connection.update();
    log("audit", null, "second");
    stop();

    assertEquals(List.of("first", "second"), receiver.texts());
  }

  @Test
  void aWrapperThatRewritesIsFollowed() throws Exception {
    configure(appender("own", "%X{user} %m%n") + wrapper(RewritingAppender.class.getName(), "own"), "wrapper");
    JsonNode record = payment();

    assertFalse(record.toString().contains(ACCOUNT), record::toString);
    assertEquals(Set.of("user"), contextOf(record));
  }

  @Test
  void theFirstRecordOfASiftingAppenderIsMasked() throws Exception {
    String discriminator = "<discriminator><key>user</key><defaultValue>none</defaultValue></discriminator>";
    String sift = "<sift>" + appender("own", masked("%m%n%ex")) + "</sift>";
    configure("<appender name='users' class='ch.qos.logback.classic.sift.SiftingAppender'>" + discriminator + sift + "</appender>", "users");

    assertMasked(payment());
  }

  @Test
  void aNewPatternMasksTheNextRecordAndOutlastsItsAppender() throws Exception {
    configure(appender("own", "%m%n"), "own");
    log("shop", null, "first {}", ACCOUNT);

    var own = (OutputStreamAppender<ILoggingEvent>) context.getLogger("ROOT").getAppender("own");
    ((PatternLayoutEncoder) own.getEncoder()).setPattern(masked("%m") + "%n");
    own.getEncoder().start();
    log("shop", null, "second {}", ACCOUNT);

    // As during a reload.
    context.getLogger("ROOT").detachAppender(own);
    log("shop", null, "third {}", ACCOUNT);
    stop();

    assertEquals(List.of("first " + ACCOUNT, "second ****", "third ****"), receiver.texts());
  }

  @Test
  void declaredNamesAreMaskedBesideThoseInTheUrl() throws Exception {
    options = "&redact=session";
    DeclaredRedaction.set(Map.of("redact", "user"));
    try {
      configure(appender("own", "%m%n"), "own");
    } finally {
      DeclaredRedaction.set(Map.of());
    }
    JsonNode attributes = payment().get("attributes");

    assertEquals("[REDACTED]", attributes.get("session").asText());
    assertEquals("[REDACTED]", attributes.get("user").asText());
  }
}
