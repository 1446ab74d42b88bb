"""The hooks of mkdocs.yml: pages from outside docs/, a forge's anchors, and a search that works from a folder."""

from __future__ import annotations

import json
import logging
from pathlib import Path
from typing import TYPE_CHECKING

from mkdocs.structure.files import File

from manual import site_pages

if TYPE_CHECKING:
    from typing import Any

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parent.parent

log = logging.getLogger("mkdocs.hooks")


def on_config(config: Any) -> None:
    """Keep the anchors that links in a forge use, and replace the script that the theme would load from a server."""
    config.mdx_configs["toc"]["slugify"] = site_pages.make_anchor
    config.extra["polyfills"] = ["site_search.js"]


def on_files(files: Any, config: Any) -> None:
    """Add what does not lie in docs/."""
    for page, source in site_pages.OUTSIDE.items():
        files.append(File.generated(config, page, abs_src_path=str(CHECKOUT / source)))
    files.append(File.generated(config, "site.css", abs_src_path=str(HERE / "site.css")))
    (worker,) = (file for file in files if file.src_uri.endswith(".js") and "/workers/search." in file.src_uri)
    script = f"const SEARCH_WORKER = {json.dumps(worker.content_string)};\n{(HERE / 'site_search.js').read_text()}"
    files.append(File.generated(config, "site_search.js", content=script))


def on_page_markdown(markdown: str, page: Any, **_: Any) -> str:
    """Return a page with the links of the site. A warning fails a strict build."""
    for error in site_pages.markdown_errors(markdown):
        log.warning("%s: %s", site_pages.find_source(page.file.src_uri), error)
    return site_pages.with_site_links(site_pages.with_plain_bars(markdown), page.file.src_uri)
