"""The terminal of the page in Cockpit, run by Node.js."""

from __future__ import annotations

import json
import shutil
import subprocess

import pytest

pytestmark = pytest.mark.skipif(not shutil.which("node"), reason="nodejs is not installed; ./dev test installs it")

CASES = {
    "one\r\ntwo\b\bWO": "one\ntWO",
    "abcdef\x1b[3D\x1b[K": "abc",
    "abcdef\r\x1b[2P\x1b[C\x1b[1@": "c def",
    "old\r\nold\x1b[H\x1b[2J\x1b[2;3Hnew": "\n  new",
    "\x1b[1;31mGröße\x1b[0m\x1b[?2004h\x1b]0;title\x07\x1b(B <b>": "Größe <b>",
    "a\r\nb\r\nc\x1b[1;2r\x1b[2;1H\nd": "a\nb\nd\nc",
    "a\x1bMb": " b\na",
    "x" * 80 + "\r\n" + "y" * 81: "x" * 80 + "\n" + "y" * 80 + "\ny",
    "\r\n".join(map(str, range(30))): "\n".join(map(str, range(30))),
    "a\x1b[999999999@\x1b[999999999L\x1b[999;999H\x1b[Hb": "b",
}

RUN = """
const show = pieces => {
    const terminal = new Terminal();
    for (const piece of pieces) terminal.write(piece, () => {});
    const rows = terminal.rows.map(cells => cells.map(cell => cell.letter).join("").trimEnd());
    return [...terminal.history, ...rows].join("\\n").trimEnd();
};
console.log(JSON.stringify(CASES.map(text => [show([text]), show([...text])])));
"""


def test_text_comes_out_the_same_whole_and_letter_by_letter(checkout):
    source = (checkout / "cockpit/terminal.js").read_text() + RUN.replace("CASES", json.dumps(list(CASES)))
    done = subprocess.run(["node", "--input-type=module"], input=source, capture_output=True, text=True, check=True)
    assert json.loads(done.stdout) == [[shown, shown] for shown in CASES.values()]
