"""The saved figures of one mode: a file for each contender, with a line of JSON for each run."""

import json
from pathlib import Path

from contenders import Contender

Figures = dict[str, float]


class Results:
    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder

    def file(self, contender: Contender) -> Path:
        return self.folder / f"{contender.name}.jsonl"

    def discard(self, contender: Contender) -> None:
        self.file(contender).unlink(missing_ok=True)

    def add(self, contender: Contender, case: str, figures: Figures) -> None:
        with self.file(contender).open("a") as file:
            print(json.dumps({"case": case, "figures": figures}), file=file)

    def read(self, contender: Contender, case: str) -> list[Figures]:
        if not self.file(contender).exists():
            return []

        runs = map(json.loads, self.file(contender).read_text().splitlines())
        return [run["figures"] for run in runs if run["case"] == case]
