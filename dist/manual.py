#!/usr/bin/env python3
"""dist/manual.py DIRECTORY: builds the manual as a site that can be searched without a network, and checks its links.

docs/README.md has the contents. The pages keep their places, so the same links work in the repository and in the site.
The developers' pages, which ARCHITECTURE.md lists, are folded below one entry and left out of the search.
If PATH has no mdbook, it is installed below the target directory: by micromamba if there is one, and else by cargo.
"""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
from html.parser import HTMLParser

ROOT = pathlib.Path(__file__).resolve().parent.parent
CONTENTS = "docs/README.md"
ARCHITECTURE = "ARCHITECTURE.md"
PICTURES = "docs/images"
MDBOOK_VERSION = "0.5.2"
# Without the default preprocessors a README.md keeps its name, and so do the links to it.
BOOK = """[book]
title = "Homing"
[build]
create-missing = false
use-default-preprocessors = false
[output.html]
no-section-label = true
smart-punctuation = false
print.enable = false
fold.enable = true
search.use-boolean-and = true
"""
ENTRY = re.compile(r"( *)- \[(.+?)\]\((.+?)\)")


def mdbook() -> str:
    """The program's path."""
    if found := shutil.which("mdbook"):
        return found
    root = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / f"mdbook-{MDBOOK_VERSION}"
    program = root / "bin/mdbook"
    if not program.exists():
        if shutil.which("micromamba"):
            command = ["micromamba", "create", "-q", "-y", "-p", str(root), "--override-channels", "-c", "conda-forge",
                       f"mdbook={MDBOOK_VERSION}"]
        else:
            command = ["env", "-u", "CARGO_BUILD_TARGET", "cargo", "install", "--quiet", "--locked", "--debug",
                       f"--root={root}", f"--version={MDBOOK_VERSION}", "mdbook"]
        if subprocess.run(command, stdout=sys.stderr, check=False).returncode != 0:
            sys.exit(f"dist/manual.py: {command[0]} could not install mdbook {MDBOOK_VERSION}: put one into PATH")
    return str(program)


def developer_pages() -> dict[str, str]:
    """The paths and titles that ARCHITECTURE.md lists before its first section."""
    beginning = (ROOT / ARCHITECTURE).read_text(encoding="utf-8").partition("\n## ")[0]
    return {link: title for _, title, link in ENTRY.findall(beginning)}


def book_settings() -> str:
    """mdBook's book.toml."""
    lines = [f'search.chapter."{page}".enable = false' for page in (ARCHITECTURE, *developer_pages())]
    return BOOK + "\n".join(lines) + "\n"


def summary(contents: str) -> tuple[str, list[str]]:
    """mdBook's SUMMARY.md, and the paths of all pages."""
    lines, pages = [f"[Contents]({CONTENTS})", ""], [CONTENTS]
    for line in contents.splitlines():
        if line.startswith("## "):
            lines += ["", line[1:], ""]
        elif entry := ENTRY.match(line):
            indent, title, link = entry.groups()
            pages.append(os.path.normpath(f"docs/{link}"))
            lines.append(f"{indent}- [{title}]({pages[-1]})")
    lines += ["", "---", "", f"- [For developers]({ARCHITECTURE})"]
    lines += [f"  - [{title}]({page})" for page, title in developer_pages().items()]
    return "\n".join(lines) + "\n", [*pages, ARCHITECTURE, *developer_pages()]


def without_source_links(page: str, pages: list[str]) -> str:
    """The text of a page. A link to a file of the repository that the site lacks becomes its text."""
    def kept(link: re.Match[str]) -> str:
        target = os.path.normpath(os.path.join(os.path.dirname(page), link[2]))
        is_only_in_source = (ROOT / target).exists() and target not in pages and os.path.dirname(target) != PICTURES
        return link[1] if is_only_in_source else link[0]

    return re.sub(r"\[([^\]]*)\]\(([^)#:]+)(?:#[^)]*)?\)", kept, (ROOT / page).read_text(encoding="utf-8"))


class Page(HTMLParser):
    """The anchors of a built page, and what it links to or loads."""

    def __init__(self, path: pathlib.Path) -> None:
        super().__init__()
        self.anchors: set[str] = {""}
        self.links: list[str] = []
        self.loads: list[str] = []
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src") and tag != "base":
                (self.links if tag == "a" else self.loads).append(value)


def faults(site: pathlib.Path) -> list[str]:
    """Links without a file or an anchor, and all that a page would load from a network."""
    pages = {path: Page(path) for path in site.resolve().rglob("*.html")}
    found = []
    for path, page in pages.items():
        name = path.relative_to(site.resolve())
        for link in page.links + page.loads:
            url = urllib.parse.urlsplit(link)
            target = (path.parent / urllib.parse.unquote(url.path)).resolve() if url.path else path
            if url.netloc:
                if link in page.loads:
                    found.append(f"{name} loads {link}")
            elif not target.exists() or target in pages and url.fragment not in pages[target].anchors:
                found.append(f"{name} links to {link}, which is not there")
    return found


def build(site: pathlib.Path) -> None:
    text, pages = summary((ROOT / CONTENTS).read_text(encoding="utf-8"))
    with tempfile.TemporaryDirectory() as book:
        source = pathlib.Path(book, "src")
        for page in pages:
            (source / page).parent.mkdir(parents=True, exist_ok=True)
            (source / page).write_text(without_source_links(page, pages), encoding="utf-8")
        shutil.copytree(ROOT / PICTURES, source / PICTURES)
        (source / "SUMMARY.md").write_text(text, encoding="utf-8")
        pathlib.Path(book, "book.toml").write_text(book_settings(), encoding="utf-8")
        subprocess.run([mdbook(), "build", book, "--dest-dir", site], stdout=sys.stderr, check=True)
    # mdBook copies the first page there, with links that are relative to its other place.
    start = CONTENTS.removesuffix(".md") + ".html"
    (site / "index.html").write_text(
        f'<!DOCTYPE html>\n<meta charset="utf-8"><meta http-equiv="refresh" content="0; url={start}">\n'
        f'<title>Homing</title><a href="{start}">The manual of Homing</a>\n', encoding="utf-8")
    # Those are for a web server.
    for name in "404.html", ".nojekyll":
        (site / name).unlink(missing_ok=True)


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    site = pathlib.Path(sys.argv[1]).resolve()
    if site.exists() and any(site.iterdir()) and not (site / "toc.html").exists():
        sys.exit(f"dist/manual.py: {site} has other files, which mdbook would remove: name a new directory")
    build(site)
    if found := faults(site):
        sys.exit("\n".join(f"dist/manual.py: {fault}" for fault in found))


if __name__ == "__main__":
    main()
