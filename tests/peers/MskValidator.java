import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;

/** Lets a Kafka broker take MSK's tokens. It asks amazon.py, at the JAAS option {@code url}. */
public final class MskValidator implements AuthenticateCallbackHandler {
  private record Token(
      String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
      implements OAuthBearerToken {}

  private URI url;

  @Override
  public void configure(Map<String, ?> settings, String name, List<AppConfigurationEntry> jaas) {
    url = URI.create((String) jaas.get(0).getOptions().get("url"));
  }

  @Override
  public void handle(Callback[] callbacks) throws IOException {
    if (!(callbacks[0] instanceof OAuthBearerValidatorCallback login)) {
      return;
    }

    var request = (HttpURLConnection) url.toURL().openConnection();
    request.setDoOutput(true);
    request.getOutputStream().write(login.tokenValue().getBytes(StandardCharsets.UTF_8));
    boolean isValid = request.getResponseCode() == 200;
    try (var body = isValid ? request.getInputStream() : request.getErrorStream()) {
      String text = new String(body.readAllBytes(), StandardCharsets.UTF_8);
      if (isValid) {
        login.token(new Token(login.tokenValue(), Set.of(), Long.parseLong(text), "shop", null));
      } else {
        login.error(text, null, null);
      }
    }
  }

  @Override
  public void close() {}
}
