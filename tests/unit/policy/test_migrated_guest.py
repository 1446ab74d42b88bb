"""What has changed for a guest's clients with its migration, from two views of it."""

from __future__ import annotations

import pytest

from kvmha.policy.migration import migrated_guest
from kvmha.policy.migration.migrated_guest import CHANGED, UNREACHABLE, WELL, GuestView, NetworkView

MAC = "52:54:00:00:00:07"
OTHER = "52:54:00:00:00:08"
BEFORE = GuestView(services={"probe": ""}, owners={"192.0.2.7": MAC})
CARD = NetworkView(mac=MAC, is_learnt=True, stray_frames=0)


@pytest.mark.parametrize(
    ("before", "after", "card", "result", "said"),
    [
        pytest.param(BEFORE, BEFORE, CARD, WELL, [], id="as before"),
        pytest.param(
            BEFORE, GuestView(services={"probe": "timed out"}, owners={"192.0.2.7": ""}), CARD, UNREACHABLE,
            ["its service does not answer: timed out", "no answer for 192.0.2.7"], id="silent",
        ),
        pytest.param(
            BEFORE, BEFORE.replace(owners={"192.0.2.7": OTHER}), CARD, UNREACHABLE,
            [f"{OTHER} answers for 192.0.2.7 (expected {MAC})"], id="somebody else has its address",
        ),
        pytest.param(
            GuestView(services={"probe": "refused"}, owners={"192.0.2.7": ""}), GuestView(), CARD, WELL, [],
            id="it did not answer before either",
        ),
        pytest.param(
            BEFORE, BEFORE, CARD.replace(is_learnt=False), CHANGED,
            [f"no frame from {MAC} reaches n1"], id="not learnt",
        ),
        pytest.param(
            BEFORE, BEFORE, CARD.replace(stray_frames=3), CHANGED,
            [f"a switch still sends frames for {MAC} to n1 (3 in the last seconds)"], id="old port",
        ),
    ],
)  # fmt: skip
def test_what_answered_before_is_compared(before, after, card, result, said):
    findings = migrated_guest.compare_views(before, after, (card,), source="n1")
    assert [finding.said for finding in findings] == said
    assert migrated_guest.judge(findings) == result


def test_what_answers_is_said_in_words():
    assert migrated_guest.describe_answers(BEFORE) == f"its service answers, 192.0.2.7 is at {MAC}"
    assert migrated_guest.describe_answers(GuestView(services={"probe": "refused"})) == ""
