#!/usr/bin/env python3
"""Builds the manual with mdBook into DIRECTORY/book, and checks every link and anchor of the result.

docs/SUMMARY.md lists the pages. Whatever else they link to, such as a design note or an example's source, becomes
a page too, so the site works without the repository.
"""

import argparse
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
IMAGES = {".png", ".svg"}
# Code, which has no links, or the path of a relative link.
LINK = re.compile(r"^(`{3,}).*?^\1$|`[^`\n]*`|\]\((?P<path>[^):#\s]+)(?=[)#])", re.DOTALL | re.MULTILINE)


def site_path(source: Path) -> Path:
    path = source.relative_to(ROOT)
    if source.is_dir():
        return path / "index.md"
    return path if path.suffix in {".md", *IMAGES} else path.with_name(f"{path.name}.md")


def markdown(source: Path) -> str:
    title = f"# {source.relative_to(ROOT)}\n\n"
    if source.is_dir():
        names = subprocess.check_output(["git", "ls-files"], cwd=source, text=True).splitlines()
        return title + "".join(f"- [{name}]({name})\n" for name in names)
    if source.suffix == ".md":
        return source.read_text()
    return f"{title}````{source.suffix[1:]}\n{source.read_text().rstrip()}\n````\n"


def relink(source: Path, directory: Path, sources: list[Path]) -> str:
    """The page of `source`, with links from `directory` of the site. Appends new targets to `sources`."""

    def replace(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = ((source if source.is_dir() else source.parent) / link["path"]).resolve(strict=True)
        if target not in sources:
            sources.append(target)
        return f"]({os.path.relpath(site_path(target), directory)}"

    return LINK.sub(replace, markdown(source))


def collect(pages: Path) -> None:
    sources: list[Path] = []
    summary = relink(ROOT / "docs/SUMMARY.md", Path(), sources)
    listed = len(sources)
    # The list grows during the loop.
    for source in sources:
        path = site_path(source)
        (pages / path).parent.mkdir(parents=True, exist_ok=True)
        if path.suffix in IMAGES:
            shutil.copy(source, pages / path)
        else:
            (pages / path).write_text(relink(source, path.parent, sources))
    summary += "- [Design notes and sources]()\n"
    for source in sorted(sources[listed:]):
        if source.suffix not in IMAGES:
            summary += f"  - [{'/'.join(source.relative_to(ROOT).parts[-2:])}]({site_path(source)})\n"
    (pages / "SUMMARY.md").write_text(summary)


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if name == "id" and value)
        self.links.extend(value for name, value in attrs if name in ("href", "src") and value and tag != "base")


def broken_links(book: Path) -> list[str]:
    pages = {path: Page(path) for path in book.rglob("*.html")}
    broken = []
    for path, page in pages.items():
        for link in map(urlsplit, page.links):
            if link.scheme:
                continue
            target = (path.parent / unquote(link.path)).resolve() if link.path else path
            anchors = pages[target].anchors if target in pages else {""}
            if not (target.is_relative_to(book) and target.is_file() and unquote(link.fragment) in anchors):
                broken.append(f"{path.relative_to(book)}: broken link {link.geturl()}")
    return broken


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    book = parser.parse_args().directory.resolve() / "book"
    with tempfile.TemporaryDirectory() as work:
        collect(Path(work, "src"))
        for name in ("book.toml", "manual.css"):
            shutil.copy(HERE / name, work)
        built = subprocess.run(["mdbook", "build", work, "-d", book], stderr=subprocess.PIPE, text=True, check=False)
    # mdBook only warns of text that it takes for an HTML tag, and so hides.
    if built.returncode or "WARN" in built.stderr:
        sys.exit(built.stderr)
    if broken := broken_links(book):
        sys.exit("\n".join(broken))
    print(f"open {book / 'index.html'}")


if __name__ == "__main__":
    main()
