"""Renders the manual with mdBook, and checks the links of the site.

    python3 packaging/book/build.py DIRECTORY

The pages keep their paths, so the links between them need no change. A linked source file is copied
into the site as text, and a link to a folder becomes plain text.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
LINK = re.compile(r"\[([^\]]*)\]\(([^)#:]+)(#[^)]*)?\)")
CODE_BLOCK = re.compile(r"(^```.*?^```$)", re.DOTALL | re.MULTILINE)


def pages_in(summary: str) -> list[str]:
    return [link[2] for link in LINK.finditer(summary)]


def copy(source: Path, destination: Path) -> None:
    destination.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, destination)


def stage(page: str, sources: Path) -> None:
    """Copies a page and the files that it links to."""

    def rewrite(link: re.Match[str]) -> str:
        path = Path(os.path.normpath(ROOT / Path(page).parent / link[2]))
        if path.is_dir():
            return link[1]
        if path.suffix == ".md" or not path.exists():
            return link[0]
        # A browser would download most source files instead of showing them.
        suffix = "" if path.suffix in (".png", ".svg") else ".txt"
        copy(path, sources / f"{path.relative_to(ROOT)}{suffix}")
        return f"[{link[1]}]({link[2]}{suffix})"

    parts = CODE_BLOCK.split((ROOT / page).read_text())
    parts[::2] = [LINK.sub(rewrite, prose) for prose in parts[::2]]
    (sources / page).parent.mkdir(parents=True, exist_ok=True)
    (sources / page).write_text("".join(parts))


class Page(HTMLParser):
    """The anchors and the links of a rendered page."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src") and tag != "base":
                self.links.append(value)


def broken_links(site: Path) -> list[str]:
    pages = {path: Page(path) for path in site.rglob("*.html")}
    broken = []
    for path, page in pages.items():
        for link in page.links:
            url = urlsplit(link)
            if url.scheme:
                continue
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            anchors = pages[target].anchors if target in pages else set()
            if not target.is_file() or (url.fragment and url.fragment not in anchors):
                broken.append(f"{path.relative_to(site)} has a broken link: {link}")
    return broken


def main() -> int:
    site = Path(sys.argv[1]).resolve()
    summary = (HERE / "SUMMARY.md").read_text()
    pages = pages_in(summary)
    with tempfile.TemporaryDirectory() as work:
        copy(HERE / "book.toml", Path(work, "book.toml"))
        copy(HERE / "SUMMARY.md", Path(work, "src", "SUMMARY.md"))
        for page in pages:
            stage(page, Path(work, "src"))
        subprocess.run(["mdbook", "build", work, "--dest-dir", site], check=True)
    unlisted = {str(path.relative_to(ROOT)) for path in ROOT.glob("docs/**/*.md")} - set(pages)
    problems = [f"{page} is not in SUMMARY.md" for page in sorted(unlisted)]
    problems += broken_links(site)
    for problem in problems:
        print("FAILED", problem)
    print(f"the manual is at {site / 'index.html'}")
    return bool(problems)


if __name__ == "__main__":
    sys.exit(main())
