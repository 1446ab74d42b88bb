"""The order of a round of pulls."""

from __future__ import annotations

from kvmha.features.site.pull_round import PullRound
from kvmha.policy.sites.site import Replica, SiteState


def test_a_guest_whose_pull_has_failed_goes_last(mocker):
    mocker.patch.object(PullRound, "_puller", mocker.Mock(guests={"db1": [], "new1": [], "web1": []}))
    replicas = {
        "db1": Replica(guest="db1", uuid="", backup="a", at=1.0, failure="restic has made no progress for 30 minutes"),
        "web1": Replica(guest="web1", uuid="", backup="b", at=2.0),
    }
    pull_round = PullRound(mocker.Mock(**{"settings.guests": ()}))
    assert pull_round._list_guests(SiteState(replicas=replicas)) == ["web1", "new1", "db1"]
