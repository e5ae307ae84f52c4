"""Checks a built site of the manual: site_links.py SITE.

It must have every page of docs/. Its own links must resolve, and so must those of the repository's Markdown into docs/.
"""

import re
import sys
from collections.abc import Iterator
from functools import cache
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"


class Page(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.ids: set[str] = set()
        self.links: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.ids.add(value)
            elif value and name in ("href", "src") and tag != "base":
                self.links.append(value)


@cache
def parse(path: Path) -> Page:
    page = Page()
    page.feed(path.read_text(encoding="utf-8"))
    return page


def resolves(site: Path, target: Path, fragment: str) -> bool:
    return target.is_relative_to(site) and target.is_file() and (not fragment or fragment in parse(target).ids)


def built(site: Path, source: Path) -> Path:
    path = site / source.relative_to(DOCS)
    return path.with_suffix(".html") if path.suffix == ".md" else path


def broken_in_site(site: Path) -> Iterator[str]:
    for source in DOCS.rglob("*.md"):
        if source.name != "SUMMARY.md" and not built(site, source).is_file():
            yield f"{source.relative_to(ROOT)} is missing from the site; list it in SUMMARY.md"

    for path in site.rglob("*.html"):
        for link in parse(path).links:
            url = urlsplit(link)
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            if not url.scheme and not resolves(site, target, unquote(url.fragment)):
                yield f"{path.relative_to(site)}: {link}"


def broken_in_repository(site: Path) -> Iterator[str]:
    tops = ("admin-cli", "broker", "controller", "docker", "tests")
    for path in [*ROOT.glob("*.md"), *(path for top in tops for path in (ROOT / top).rglob("README.md"))]:
        for name, fragment in re.findall(r"]\(([./]*docs/[^)#]+)#?([^)]*)\)", path.read_text(encoding="utf-8")):
            source = (path.parent / name).resolve()
            if source.is_relative_to(DOCS) and not resolves(site, built(site, source), fragment):
                yield f"{path.relative_to(ROOT)}: {name}#{fragment}"


def main() -> None:
    site = Path(sys.argv[1]).resolve()
    broken = {*broken_in_site(site), *broken_in_repository(site)}
    sys.exit("\n".join(sorted(broken)) or None)


if __name__ == "__main__":
    main()
