// Logs texts in named constants, with operands that could be arguments or attributes.
// Usage: named_format URL
#include <logdrive.hpp>

constexpr const char *pointer = "state {} after {} tries";
constexpr std::string_view view = "{} has {} items";
constexpr const char *message = "body {} refused";

int main(int, char **arguments) {
  auto client = logdrive::client::open(arguments[1]);
  client.logger().info(pointer, "open", 3);
  client.logger().info(view, "cart", 2);
  client.logger().info(message, "status", 400);
}
