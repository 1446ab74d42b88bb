"""A run of restic that ends with 0 counts only with its whole result."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.restic import Restic, ResticError

CHANGE = json.dumps({"message_type": "change", "path": "/vda/0/0", "modifier": "M"})

END = json.dumps({"message_type": "statistics", "added": {"bytes": 1}})


@pytest.mark.parametrize(
    ("lines", "message"),
    [([CHANGE, "error: id 5e1f0c2a not found in repository", END], "cannot be read"), ([CHANGE], "without a result")],
    ids=["unreadable folder", "no end"],
)
def test_a_part_of_the_differences_is_not_taken_for_all(mocker, lines, message):
    restic = mocker.Mock()
    restic._lines.return_value = [CHANGE, END]
    assert Restic.compare(restic, "aa", "bb").new == {"/vda/0/0"}
    restic._lines.return_value = lines
    with pytest.raises(ResticError, match=message):
        Restic.compare(restic, "aa", "bb")
