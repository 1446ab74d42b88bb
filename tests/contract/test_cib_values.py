"""Times, scores and booleans of a CIB, as the installed Pacemaker's own library reads them."""

from __future__ import annotations

import ctypes
import itertools
from pathlib import Path

import pytest

from kvmha.policy.cluster.cluster_snapshot import parse_score
from kvmha.tools.pacemaker import cib

pytestmark = pytest.mark.pacemaker_tools

NUMBERS = ("0", "5", "1.5", "1.5.5", " 3", "010", "-1", "", "x")
UNITS = ("", "s", "sec", "seconds", "S", "ms", "MSEC", "us", "m", "min", "minutes", "M", "months", "h", "hr", "d", "x")
TIMES = (
    *("".join(parts) for parts in itertools.product(NUMBERS, ("", " "), UNITS)),
    *("P" + "".join(parts) for parts in itertools.product(("", "1D", "3D", "1W"), ("", "T"), ("", "5S", "2H", "-5S"))),
    "P1Y", ".5s", "PT1H5M", "PT0S", "PT1.5M", "PT5s", "p1d", "INFINITY", "10;", "1,5s",
)  # fmt: skip
SCORES = (
    "100", "+5", "-5", "INFINITY", "+INFINITY", "-INFINITY", "infinity", "inf", "2000000", "-2000000", "1.5", "100x",
)  # fmt: skip
BOOLEANS = ("true", "True", " true", "yes", "y", "on", "1", "2", "t", "enabled", "false", "off", "")


@pytest.fixture(scope="module")
def library():
    found = sorted(Path("/usr/lib").glob("**/libcrmcommon.so.*"))
    if not found:
        pytest.skip("not installed: libcrmcommon")
    loaded = ctypes.CDLL(str(found[0]))
    loaded.crm_get_msec.restype = ctypes.c_longlong
    return loaded


def test_timeouts(library):
    said = {text: max(library.crm_get_msec(text.encode()), -1) for text in TIMES}
    assert {text: -1 if (read := cib.parse_timeout_ms(text)) is None else read for text in TIMES} == said


def test_intervals(library):
    def ask(text):
        if not hasattr(library, "pcmk_parse_interval_spec"):
            return ctypes.c_uint(library.crm_parse_interval_spec(text.encode())).value
        found = ctypes.c_uint(0)
        library.pcmk_parse_interval_spec(text.encode(), ctypes.byref(found))
        return found.value

    assert {text: cib.parse_interval_ms(text) or 0 for text in TIMES} == {text: ask(text) for text in TIMES}


def test_scores_and_booleans(library):
    assert {text: parse_score(text) or 0 for text in SCORES} == {
        text: library.char2score(text.encode()) for text in SCORES
    }
    assert [cib.is_true(text) for text in BOOLEANS] == [bool(library.crm_is_true(text.encode())) for text in BOOLEANS]
