"""The loads that load.cpp writes without pauses: their call sites, context and line."""

import dataclasses

from contenders import Contender

# What the guide recommends for an application that must not lose records.
BLOCK = "&spool.full=block&ring.full=block"
TIME_AND_LEVEL = "&time_zone=local&layout={time:%F %T%.6f} {level:<5}"
QUILLS_LAYOUT = TIME_AND_LEVEL + " {logger} {file}:{line} {message}"
COLUMNS = TIME_AND_LEVEL + " [{thread:>15}] {logger:<40}"


@dataclasses.dataclass(frozen=True)
class Load:
    label: str
    # See `open_log` in library.hpp.
    context: str
    # The options for a file. The peers' patterns for the context write the same lines.
    layout: str
    # See sites.cpp.
    defines: tuple[str, ...] = ()

    def contender(self, library: str = "logdrive") -> Contender:
        return Contender(self.label, library, defines=self.defines, context=self.context)


PLAIN = Load("The root logger", "plain", "")
NAMED = Load("Quill's layout", "named", QUILLS_LAYOUT)
ACCENTED = Load("The same with é in loggers and values", "accented", QUILLS_LAYOUT, ("ACCENTED",))
PADDED = Load("The same with padded columns", "named", COLUMNS + " {file}:{line} {message}")
USUAL = Load(
    "The usual load", "usual", COLUMNS + " {message} {fields}", ("FIVE_LOGGERS", "SOME_UNICODE")
)
