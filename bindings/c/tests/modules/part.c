/* One C file of a generated program. Each copy has its own number in place of NUMBER. Each statement
 * prints the line that the log must have for it. */
#include "logdrive_macros.h"

#define EXPECT(level, format, ...) printf(level " part_NUMBER.c:%d " format " \n", __LINE__, __VA_ARGS__)

void part_NUMBER(logdrive_logger *logger, int round) {
  LOGDRIVE_INFOF(logger, "part NUMBER %d %s", round, "ada"); EXPECT("INFO", "part NUMBER %d ada", round);
  LOGDRIVE_ERRORF(logger, "round %d %s", round, "bob"); EXPECT("ERROR", "round %d bob", round);
  LOGDRIVE_WARN(logger, "round %d", round); EXPECT("WARN", "round %d", round);
}
