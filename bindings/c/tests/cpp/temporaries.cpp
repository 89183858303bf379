// The arguments of a macro may point into temporaries, at its first call and once it is registered.
#include <string>

#include "../c/check.h"
#include "logdrive_macros.h"

// Its text stays readable after its destruction, but is overwritten.
class temporary {
 public:
  explicit temporary(char *buffer) : buffer_(strcpy(buffer, "live")) {}
  ~temporary() { strcpy(buffer_, "dead"); }
  const char *c_str() const { return buffer_; }

 private:
  char *buffer_;
};

static void add(const logdrive_record *record, void *seen) {
  std::string &text = *static_cast<std::string *>(seen);
  text += std::string(record->key ? record->key : "none") + ":" + record->text;
  for (size_t at = 0; at < record->attributes_count; ++at) {
    const logdrive_attribute &attribute = record->attributes[at];
    if (std::string(attribute.name, attribute.name_length) == "value") {
      text += ":" + std::string(attribute.text, attribute.text_length);
    }
  }
  text += "|";
}

int main() {
  logdrive_client *client = nullptr;
  logdrive_logger *logger = nullptr;
  CHECK_CODE(logdrive_open_url("memory://", &client, nullptr, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, nullptr, &logger), LOGDRIVE_OK);
  char a[8], b[8], c[8];
  for (int pass = 0; pass < 3; ++pass) {
    LOGDRIVE_INFO_WITH(logger, temporary(a).c_str(), logdrive_text("value", temporary(b).c_str()));
    LOGDRIVE_INFOF_WITH(logger, (logdrive_text("value", temporary(a).c_str())), "%s", temporary(b).c_str());
    LOGDRIVE_LOGF_KEYED(logger, LOGDRIVE_SEVERITY_INFO, temporary(a).c_str(), 4, "%s", temporary(b).c_str());
    LOGDRIVE_LOGF_KEYED_WITH(logger, LOGDRIVE_SEVERITY_INFO, temporary(a).c_str(), 4,
                             (logdrive_text("value", temporary(b).c_str())), "%s", temporary(c).c_str());
    std::string seen;
    CHECK_CODE(logdrive_take_records(client, add, &seen), LOGDRIVE_OK);
    CHECK(seen == "none:live:live|none:live:live|live:live|live:live:live|");
  }
  CHECK_CODE(logdrive_close(client, 1000), LOGDRIVE_OK);
}
