"""The frame, the style and the parts that all pages of kvmha have: one document that needs nothing else."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.policy.protection import BAD, REDUCED, UNKNOWN, WELL
from kvmha.tools.xml_text import escape

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from kvmha.policy.protection import ProtectionPoint

BADGES = {WELL: "good", REDUCED: "fair", BAD: "bad", UNKNOWN: "fair"}
"""The colours of the levels of protection."""

STYLE = """\
:root{color-scheme:light dark;--ink:#1d2733;--dim:#5d6b7a;--line:#dfe4ea;--paper:#fff;--card:#f4f6f8}
@media(prefers-color-scheme:dark){:root{--ink:#e4e8ec;--dim:#9aa7b4;--line:#37424d;--paper:#161b20;--card:#20272e}}
*{box-sizing:border-box}
h1,p,.tile{overflow-wrap:anywhere}
body{font:16px/1.5 system-ui,-apple-system,"Segoe UI","DejaVu Sans",sans-serif;margin:0 auto;padding:1rem 1rem 3rem;
max-width:56rem;color:var(--ink);background:var(--paper)}
h1{font-size:1.4rem;line-height:1.25;margin:.4rem 0}h2{font-size:1.1rem;margin:2rem 0 .6rem}p{margin:.5rem 0}
.badge{display:inline-block;padding:.05rem .6rem;border-radius:1rem;color:#fff;font-size:1rem;vertical-align:.1rem}
a{color:inherit}.good{background:#2e8b57}.fair{background:#9a6700}.bad{background:#c0392b}.ill{color:#c0392b}.dim{color:var(--dim);fill:var(--dim)}
.tiles{display:grid;grid-template-columns:repeat(auto-fit,minmax(8.5rem,1fr));gap:.6rem;margin:1rem 0}
.tile{background:var(--card);border-radius:.5rem;padding:.5rem .8rem}.tile b{display:block;font-size:1.25rem}
.tile span{color:var(--dim);font-size:.85rem}
.scroll{overflow-x:auto}table{border-collapse:collapse;font-size:.92rem}
td{overflow-wrap:break-word}
td,th{padding:.3rem 1rem .3rem 0;text-align:left;vertical-align:top;border-bottom:1px solid var(--line)}
th{color:var(--dim);font-weight:600}td.n,th.n{text-align:right;font-variant-numeric:tabular-nums;white-space:nowrap}
svg{display:block;overflow:visible;font-size:12px;font-variant-numeric:tabular-nums}svg text{fill:var(--ink)}
svg .dim{fill:var(--dim)}
svg .who{font-weight:600}svg .on{fill:#fff;font-weight:600}svg .late{fill:#c0392b;font-weight:600}
.grid{stroke:var(--line)}.foretold{stroke:var(--ink);stroke-width:2;stroke-dasharray:3 2}
.limit{stroke:var(--ink);stroke-width:3}
.keys{display:flex;flex-wrap:wrap;gap:.2rem 1.2rem;font-size:.92rem}
.key i{display:inline-block;width:.8rem;height:.8rem;border-radius:.2rem;margin-right:.35rem}
dt{font-weight:600;margin-top:.7rem}dt .badge{font-size:.8rem}dd{margin:.1rem 0 0;overflow-wrap:anywhere}
details{border:1px solid var(--line);border-radius:.5rem;padding:.4rem .8rem;margin:.6rem 0}
summary{cursor:pointer;font-weight:600}pre{white-space:pre-wrap;overflow-wrap:anywhere;font-size:.82rem}
@media(max-width:30rem){td,th{padding-right:.5rem}td:first-child{min-width:3.5rem}}
@media print{details>*{display:block}}
"""


def make_page(title: str, body: str, *, refresh_s: int | None = None) -> str:
    """Return the document; ``body`` is markup. A browser reads it again after ``refresh_s`` seconds."""
    refresh = f'<meta http-equiv="refresh" content="{refresh_s}">' if refresh_s else ""
    return f"""<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width,initial-scale=1">{refresh}
<title>{escape(title)}</title><style>{STYLE}</style></head><body>
{body}</body></html>
"""


def make_details(title: str, body: str, *, is_open: bool = False) -> str:
    """Return a part of the page that is folded until it is opened; ``body`` is markup."""
    return f"<details{' open' if is_open else ''}><summary>{escape(title)}</summary>{body}</details>\n"


def make_paragraph(text: str, kind: str = "") -> str:
    """Return a paragraph; nothing for no text."""
    style = f' class="{kind}"' if kind else ""
    return f"<p{style}>{escape(text)}</p>\n" if text else ""


def make_tiles(tiles: Iterable[tuple[str, str]]) -> str:
    """Return a row of figures, each with its value and its name."""
    body = "".join(
        f'<div class="tile"><b>{escape(value)}</b><span>{escape(name)}</span></div>' for value, name in tiles
    )
    return f'<div class="tiles">{body}</div>'


def make_points(points: Iterable[ProtectionPoint]) -> str:
    """Return whether the cluster is protected, point by point."""
    items = "".join(
        f'<dt>{escape(point.title)} <span class="badge {BADGES[point.level]}">{escape(point.level)}</span></dt>'
        f"<dd>{escape(point.said)}{f'<br><b>{escape(point.remedy)}</b>' if point.remedy else ''}</dd>\n"
        for point in points
    )
    return f"<dl>{items}</dl>\n"


def make_table(head: Sequence[str], rows: Sequence[Sequence[str]], numbers: int) -> str:
    """Return a table whose last so many columns are numbers."""

    def row(cells: Sequence[str], tag: str) -> str:
        first = len(cells) - numbers
        cells_html = [
            f"<{tag}{' class=n' if place >= first else ''}>{escape(cell)}</{tag}>" for place, cell in enumerate(cells)
        ]
        return f"<tr>{''.join(cells_html)}</tr>\n"

    return f'<div class="scroll"><table>{row(head, "th")}{"".join(row(cells, "td") for cells in rows)}</table></div>\n'
