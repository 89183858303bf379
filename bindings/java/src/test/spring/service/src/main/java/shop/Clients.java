package shop;

import org.springframework.cloud.context.named.NamedContextFactory;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** Has named child contexts, as Spring Cloud has for each Feign client. */
@RestController
public class Clients extends NamedContextFactory<NamedContextFactory.Specification> {
  Clients() {
    super(Defaults.class, "clients", "client.name");
  }

  /** The configuration of each client. */
  public static class Defaults {}

  @GetMapping("/client")
  void openAndClose() {
    getContext("stock").close();
  }
}
