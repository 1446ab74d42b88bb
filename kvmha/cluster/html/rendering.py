"""Render a report by its template in templates/.

Invariant: every value is text, never markup. The environment escapes it, and no template or caller marks one as safe.
"""

from __future__ import annotations

import functools
import os
import re
from typing import TYPE_CHECKING

import kvmha
from kvmha.host import dates
from kvmha.problem import BAD, REDUCED, UNKNOWN, WELL

if TYPE_CHECKING:
    import jinja2

FOLDER = os.path.join(os.path.dirname(__file__), "templates")

BADGES = {WELL: "good", REDUCED: "fair", BAD: "bad", UNKNOWN: "fair"}
"""The colours of the levels of protection."""

NO_XML = re.compile("[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
"""What XML 1.0 cannot hold, not even as a reference (www.w3.org/TR/xml/#charsets)."""


def render(template: str, **values: object) -> str:
    """Return the document; a character that XML cannot hold becomes a question mark."""
    return NO_XML.sub("?", _environment().get_template(template).render(values))


@functools.cache
def _environment() -> jinja2.Environment:
    # Most commands and timers that can write a report write none.
    import jinja2

    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(FOLDER),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        # A service keeps the templates of its own code while the package is upgraded.
        auto_reload=False,
    )
    environment.filters.update(utc=dates.format_utc)
    environment.globals.update(BADGES=BADGES, version=kvmha.__version__)
    return environment
