package io.logdrive.dropwizard;

import ch.qos.logback.core.spi.DeferredProcessingAware;
import com.fasterxml.jackson.annotation.JsonTypeName;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.annotation.JsonDeserialize;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.jsontype.NamedType;
import io.dropwizard.logging.common.AppenderFactory;
import java.io.IOException;

/**
 * What the service file registers as {@code type: logdrive}. It stands for the application's own factory of
 * that name if there is one, and otherwise for {@link LogdriveAppenderFactory}. Of two factories with one name,
 * Jackson would silently take the later on the class path, which is usually ours.
 */
@JsonTypeName(LogdriveAppenderFactory.TYPE)
@JsonDeserialize(using = LogdriveType.Chooser.class)
interface LogdriveType<E extends DeferredProcessingAware> extends AppenderFactory<E> {
  /** Reads the remaining settings into the chosen factory. */
  final class Chooser extends JsonDeserializer<Object> {
    @Override
    public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
      JavaType chosen = context.constructType(factoryClass(context.getConfig()));

      // Unlike readValue, this does not look for `type` again, which Jackson has consumed.
      JsonDeserializer<Object> settings = context.findContextualValueDeserializer(chosen, null);
      return settings.deserialize(parser, context);
    }

    private static Class<?> factoryClass(DeserializationConfig config) {
      AnnotatedClass base = config.introspectClassAnnotations(AppenderFactory.class).getClassInfo();

      for (NamedType known : config.getSubtypeResolver().collectAndResolveSubtypesByClass(config, base)) {
        if (LogdriveAppenderFactory.TYPE.equals(known.getName()) && known.getType() != LogdriveType.class) {
          return known.getType();
        }
      }
      return LogdriveAppenderFactory.class;
    }
  }
}
