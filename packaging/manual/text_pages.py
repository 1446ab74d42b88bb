"""The pages of the manual as text for a terminal. Their tables are too wide for one, and become lists."""

from __future__ import annotations

import re
import textwrap
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

WIDTH = 80

FENCED = re.compile(r"^```\w*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
ITEM = r" *(?:- |\d+\. )"


def render_text(page: str) -> str:
    """Return a page of Markdown as text. Commands and what they print keep their lines, to be copied and compared."""
    page = FENCED.sub(lambda code: f"\n{textwrap.indent(code[1], '    ')}", re.sub(r"<!--.*-->\n", "\n", page))
    blocks = filter(None, (block.strip("\n") for block in page.split("\n\n")))
    return "\n\n".join("\n".join(_render_block(block)) for block in blocks) + "\n"


def _render_block(block: str) -> Iterator[str]:
    if block.startswith("    "):
        yield block
    elif block.lstrip().startswith("|"):
        head, _rule, *rows = (
            [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]] for line in block.split("\n")
        )
        if head[0]:
            yield _wrap(f"{head[0]}:", "", "")
        for row in rows:
            yield _wrap(row[0], "* ", "  ")
            for title, cell in zip(head[1:], row[1:]):
                if cell:
                    yield _wrap(f"{title}: {cell}" if title else cell, "    ", "      ")
    else:
        for item in re.split(rf"\n(?={ITEM})", block):
            mark = re.findall(rf"^(?:{ITEM}| *)", item)[0]
            yield _wrap(item[len(mark) :], mark, " " * len(mark))


def _wrap(text: str, first: str, following: str) -> str:
    text = re.sub(r"!?\[([^\[\]]+)\]\(([^)#]*)[^)]*\)", _render_link, " ".join(text.split())).replace("\\|", "|")
    return textwrap.fill(text, WIDTH, initial_indent=first, subsequent_indent=following, break_on_hyphens=False)


def _render_link(link: re.Match[str]) -> str:
    label = link[1]
    target = re.sub(r"^(?:docs/)?([\w-]+)\.md$", r"\1.txt", link[2])
    if target == f"{label.removesuffix('.md')}.txt":
        return target
    return f"{label} ({target})" if target else label
