// Usage: overtaken URL
// Logs numbers, and replaces the pipeline in the middle of each kind of write that the header has.
// Prints how many numbers it has logged.
#include "../c/check.h"
#include "logdrive_macros.h"

static logdrive_client *client;
static bool is_renewal_due;

extern "C" {
decltype(logdrive_make_room_for) __real_logdrive_make_room_for;

// With `bytes`, the header has checked its binding, and has yet to write.
int32_t __wrap_logdrive_make_room_for(const void *cursor, uint64_t bytes, void *binding) {
  const int32_t has_room = __real_logdrive_make_room_for(cursor, bytes, binding);
  if (has_room && bytes > 0 && is_renewal_due) {
    is_renewal_due = false;
    CHECK_CODE(logdrive_renew_identity(client), LOGDRIVE_OK);
  }
  return has_room;
}
}

// The header moves on only to a chunk that the batcher has freed. The library takes any other.
static void recycle_chunks(uint64_t number) {
  CHECK(number < 20000);
  if (number % 200 == 0) {
    CHECK_CODE(logdrive_flush(client, 60000), LOGDRIVE_OK);
  }
}

int main(int, char **arguments) {
  static const logdrive_field field = {nullptr, 0, LOGDRIVE_KIND_UNSIGNED};
  static const logdrive_descriptor descriptor = {
      sizeof descriptor, LOGDRIVE_FORMAT_BRACES, 0, 1, "{}", 2, &field, 1, nullptr};
  const uint64_t id = logdrive_register(&descriptor);
  logdrive_logger *logger = nullptr;
  CHECK_CODE(logdrive_open_url(arguments[1], &client, nullptr, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, nullptr, &logger), LOGDRIVE_OK);
  logdrive_slot_ slot;
  CHECK(logdrive_fill_slot_(&slot, id, LOGDRIVE_SEVERITY_INFO));
  uint64_t number = 0;
  for (is_renewal_due = true; is_renewal_due; ++number) {
    recycle_chunks(number);
    CHECK_CODE(logdrive_write_leaf_(logger, &slot, number), LOGDRIVE_OK);
  }
  for (is_renewal_due = true; is_renewal_due; ++number) {
    recycle_chunks(number);
    const logdrive_raw value = {number, nullptr};
    CHECK_CODE(logdrive_write_array_(logger, LOGDRIVE_SEVERITY_INFO, id, &value), LOGDRIVE_OK);
  }
  CHECK_CODE(logdrive_close(client, 60000), LOGDRIVE_OK);
  printf("%d\n", static_cast<int>(number));
}
