"""What the site and a forge must agree on: the pages outside docs/, links, anchors, and Markdown that both show."""

from __future__ import annotations

import posixpath
import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from typing import Any

OUTSIDE = {"changelog.md": "CHANGELOG.md", "vagrant.md": "vagrant/README.md"}
"""The pages of the site that do not lie in docs/, and their files in the checkout."""

FENCED = re.compile(r"^```.*?^```$", re.MULTILINE | re.DOTALL)
ITEM = r"(?:- |\d+\. )"


def find_source(page: str) -> str:
    """Return the file in the checkout of a page of the site."""
    return OUTSIDE.get(page, f"docs/{page}")


def with_site_links(text: str, page: str) -> str:
    """Return a page with its links leading to pages of the site. One to any other file stays, for MkDocs to refuse."""
    pages = {source: name for name, source in OUTSIDE.items()}

    def renew(link: re.Match[str]) -> str:
        source = posixpath.normpath(posixpath.join(posixpath.dirname(find_source(page)), link[0]))
        return source.removeprefix("docs/") if source.startswith("docs/") else pages.get(source, link[0])

    return re.sub(r"(?<=\]\()[\w./-]+(?=[#)])", renew, text)


def with_plain_bars(text: str) -> str:
    """Return a page without the backslashes before bars in the code of tables: only a forge needs them."""

    def renew(row: re.Match[str]) -> str:
        return re.sub(r"`[^`]*`", lambda code: code[0].replace("\\|", "|"), row[0])

    return re.sub(r"(?m)^\|.*", renew, text)


def make_anchor(title: str, separator: str = "-") -> str:
    """Return the anchor that GitHub makes of a heading."""
    return re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", separator)


def markdown_errors(text: str) -> list[str]:
    """Return the lines that a forge shows as a list, a table or a part of an item, and Python-Markdown does not."""
    errors = []
    is_in_list = False
    for block in re.split(r"\n{2,}", re.sub(r"<!--.*-->", "", FENCED.sub("", text)).strip("\n")):
        first, *rest = block.split("\n")
        indent = len(first) - len(first.lstrip())
        if not indent:
            is_in_list = bool(re.match(ITEM, first))
        elif is_in_list and indent < 8 and indent != 4:
            errors.append(f"indent text in a list by 4 spaces, and code by 8: {first.strip()}")
        if re.match(ITEM, first):
            errors += [
                f"indent an inner list by 4 spaces: {line}" for line in rest if re.match(f" {{1,3}}{ITEM}", line)
            ]
        elif not indent and not first.startswith(("|", "#")):
            errors += [f"put an empty line before: {line}" for line in rest if re.match(r"- |1\. |\| ", line)][:1]
        elif indent and is_in_list:
            errors += [f"put an empty line before: {line}" for line in rest if re.match(ITEM, line)][:1]
    return errors


def list_chapters(nav: list[dict[str, Any]]) -> str:
    """Return the chapters of mkdocs.yml with their pages, as a list for docs/index.md."""
    lines = []
    for entry in nav:
        ((chapter, pages),) = entry.items()
        if isinstance(pages, list):
            links = (
                f"[{title}]({posixpath.relpath(find_source(name), 'docs')})"
                for page in pages
                for title, name in page.items()
            )
            lines.append(f"- **{chapter}:** " + " ·\n  ".join(links) + "\n")
    return "".join(("\n", *lines, "\n"))
