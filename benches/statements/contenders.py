"""The contenders: which library logs the statements of sites.h, in which form, and where to."""

import dataclasses
from pathlib import Path


@dataclasses.dataclass(frozen=True)
class Contender:
    label: str
    # The NAME of with_NAME.cpp.
    library: str = "logdrive"
    # The file with the call sites. Those of Rust come in an archive.
    source: str | None = "sites.cpp"
    defines: tuple[str, ...] = ()
    # See `open_log` in library.hpp.
    context: str = "plain"
    # Further URL options, in which {directory} is that of the run.
    options: str = ""
    files: tuple[str, ...] = ("log",)
    # False if the options keep most records out of the files.
    writes_all: bool = True
    # The name of the contender that does the same with Quill.
    peer: str = "quill"

    @property
    def sites(self) -> int:
        return 1000 if "THOUSAND" in self.defines else 50

    def arguments(self, directory: Path) -> list[str]:
        """Returns the TARGET and CONTEXT of a program that writes only below `directory`."""
        if self.library == "quill":
            return [f"{directory}/log", self.context]
        places = f"ring.dir={directory}/ring&spool.dir={directory}/spool"
        options = self.options.format(directory=directory)
        return [f"file://{directory}/log?name=call&{places}{options}", self.context]

    def check_lines(self, directory: Path, calls: int) -> None:
        """Exits if a record was lost, or if the options that withhold records had no effect."""
        for name in self.files:
            file = directory / name
            lines = file.read_bytes().count(b"\n") if file.exists() else 0
            is_right = lines == calls if self.writes_all else lines < calls / 10
            if not is_right:
                raise SystemExit(f"{self.label}: {calls} calls left {lines} lines in {name}")


CONTENDERS = {
    "quill": Contender("Quill", "quill"),
    "cpp": Contender("C++"),
    "cpp-named": Contender("C++, a named logger", context="named"),
    "cpp-scoped": Contender("C++, a scope of three fields", context="scoped"),
    "cpp-destinations": Contender(
        "C++, three destinations",
        options="&destination.a=file://{directory}/a&destination.b=file://{directory}/b",
        files=("log", "a", "b"),
    ),
    "cpp-recorder": Contender(
        "C++, the flight recorder", options="&level=warn&recorder=info", writes_all=False
    ),
    "cpp-suppressed": Contender("C++, suppressed", options="&site.rate_max=1/m", writes_all=False),
    "c-typed": Contender("C, LOGDRIVE_INFOF", source="sites.c", defines=("TYPED",)),
    "c": Contender("C, LOGDRIVE_INFO", source="sites.c"),
    "rust": Contender("Rust", "rust", source=None),
    "quill-1000": Contender(
        "Quill, 1,000 sites", "quill", defines=("THOUSAND",), peer="quill-1000"
    ),
    "cpp-1000": Contender("C++, 1,000 sites", defines=("THOUSAND",), peer="quill-1000"),
    "quill-kv": Contender(
        "Quill, named arguments", "quill", defines=("STRUCTURED",), peer="quill-kv"
    ),
    "cpp-kv": Contender("C++, kv", defines=("STRUCTURED",), peer="quill-kv"),
    "quill-five": Contender(
        "Quill, five loggers", "quill", defines=("FIVE_LOGGERS",), peer="quill-five"
    ),
    "cpp-five": Contender(
        "C++, five named loggers", defines=("FIVE_LOGGERS",), context="named", peer="quill-five"
    ),
}
