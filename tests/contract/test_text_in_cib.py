"""What the installed Pacemaker makes of text when it writes a CIB, against what is known of its release."""

from __future__ import annotations

import re
from pathlib import Path
from xml.etree import ElementTree
from xml.sax.saxutils import quoteattr

import pytest

from kvmha.host import Host
from kvmha.tools.pacemaker.cib import escaping

pytestmark = pytest.mark.pacemaker_tools

HOST = Host()
LETTERS = ("ü", "€", "\u00a0", "日", "\U0001f600")
TEXTS = [f"a{letter}b{chr(code)}c" for letter in LETTERS for code in range(32, 127)]
TEXTS += ["Blau&Grün", '"<&', "<ü", "ü", "u&ü&"]


def test_text_is_cut_where_we_say_so(tmp_path: Path):
    missing = [name for name in ("crm_attribute", "crm_simulate", "cibadmin") if HOST.which(name) is None]
    if missing:
        pytest.skip(f"not installed: {', '.join(missing)}")
    pairs = "".join(f'<nvpair id="t{n}" name="t{n}" value={quoteattr(text)}/>' for n, text in enumerate(TEXTS))
    settings = f'<crm_config><cluster_property_set id="texts">{pairs}</cluster_property_set></crm_config>'
    path = tmp_path / "cib.xml"
    path.write_text(re.sub(r"<crm_config */>", lambda _: settings, HOST.run("cibadmin", "--empty", timeout=60).out))
    argv = ("crm_attribute", "--type", "crm_config", "--name", "batch-limit", "--update", "5")
    HOST.run(*argv, timeout=60, env={"CIB_file": str(path)})
    written = re.findall(r'<nvpair id="t[0-9]+" .*', path.read_text())
    assert len(written) == len(TEXTS)
    cut = [text for text, line in zip(TEXTS, written) if value_of(line) != text]
    assert cut == ([] if escaping.escapes_fully_here(HOST) else [text for text in TEXTS if escaping.is_truncated(text)])


def value_of(line: str) -> str | None:
    """Return the value that a line of XML has; None where it is none."""
    try:
        return ElementTree.fromstring(line).get("value")
    except ElementTree.ParseError:
        return None
