"""Each kind of hold has somebody who ends it."""

from __future__ import annotations

from kvmha.features.reconcile import left_holds
from kvmha.tools.pacemaker.cib.holds import FORMS


def test_each_kind_is_swept_or_has_a_reason():
    assert sorted([*left_holds.ENDS, *left_holds.NOT_SWEPT]) == sorted(FORMS)
