"""Two replicas that were both written stay apart until somebody has decided, whatever DRBD makes of generations."""

from __future__ import annotations

import pytest

from kvmha import alert
from kvmha.resources.drbd import before_resync, split_brain_mark

ENVIRON = {"DRBD_RESOURCE": "r0", "DRBD_PEER": "n2", "DRBD_PEERS": "n2", "DRBD_CONF": "/etc/drbd.conf"}
ACCOUNT = "/var/lib/kvmha/drbd/r0"
MARK = "/var/lib/kvmha/drbd-split-brain/r0"
OWN = f"16BD152E83A22EB8:66389A5C7B517562:{'0' * 16}:{'0' * 16}:1:1:0:0:0:0:0\n"
"""As of a replica that was written without its peer."""
NO_OWN = OWN.replace("66389A5C7B517562", "0" * 16)

# What the two sides keep of each other: one promoted by hand beside the guest, and the one with the guest.
WROTE = "parted Primary"
SERVED = "behind Secondary"


@pytest.fixture
def sent(monkeypatch):
    found = []
    monkeypatch.setattr(alert, "send", lambda host, what, seconds: found.append(what))
    return found


@pytest.fixture
def parted(drbd, host, sent):
    """Return how to have this node keep something of its peer, after both were written."""

    def keep(words, *more):
        peers = "".join(f"peer {each} 1.0 2.0 0\n" for each in (f"n2 {words}", *more))
        host.files[ACCOUNT] = f"node before Secondary 3.0 0\n{peers}".encode()

    drbd.generation = OWN
    keep(WROTE)
    return keep


def called(host, side):
    """Return what DRBD is told on one side of a copy that it is about to begin."""
    return before_resync.run([side], ENVIRON, host)


@pytest.mark.parametrize(
    ("words", "side", "code"),
    [
        # The one that DRBD takes for the newer one, and the one whose writes would be lost.
        (WROTE, "source", 1), (WROTE, "target", 1), (SERVED, "target", 1), ("ahead Primary", "source", 1),
        # A peer that comes back is made the same as who went on without it.
        (SERVED, "source", 0), ("parted Secondary", "source", 0),
        # Somebody has decided (kvmha drbd heal).
        ("ahead Primary", "target", 0), ("behind Primary", "source", 0),
        ("equal Primary", "target", 0), ("unseen Unknown", "target", 0),
    ],
)  # fmt: skip
def test_who_has_written_alone_is_not_overwritten(parted, host, sent, words, side, code):
    parted(words)
    assert called(host, side) == code
    assert len(sent) == code


def test_people_are_told_with_the_command_that_mends_it(parted, host, sent):
    called(host, "target")
    (told,) = sent
    assert (told.kind, told.subject) == ("drbd-split-brain", "r0")
    assert told.sentence.startswith("DRBD resource r0: split brain: n1 and n2 are kept apart (")
    assert told.sentence.endswith("kvmha drbd heal r0")


def test_a_second_attempt_is_refused_as_well(parted, host):
    assert [called(host, "source"), called(host, "source")] == [1, 1]
    assert split_brain_mark.split_peers(host, "r0") == ("n2",)


def test_what_drbd_has_found_itself_it_copies_only_after_a_decision(parted, host):
    host.files[MARK] = b"n2\n"
    assert called(host, "target") == 0


def test_who_has_no_generation_of_its_own_has_written_nothing(parted, drbd, host):
    drbd.generation = NO_OWN
    assert called(host, "source") == 0


def test_a_secondary_that_was_disconnected_by_hand_has_written_nothing(parted, host):
    host.files[ACCOUNT] = b"node before Secondary 1.0 0\npeer n2 parted Primary 2.0 2.0 0\n"
    assert called(host, "target") == 0


@pytest.mark.parametrize("words", [SERVED, "parted Primary"])
def test_who_was_frozen_until_it_was_fenced_is_overwritten_after_its_start(act, parted, drbd, host, words):
    parted(words)
    drbd.generation = NO_OWN
    drbd.is_up = False
    assert act("start") == 0
    assert ("adjust", "r0") in drbd.orders("drbdadm")
    assert called(host, "target") == 0


@pytest.mark.parametrize("words", [SERVED, "parted Secondary"])
def test_who_has_refused_a_copy_is_not_overwritten_after_its_next_start(act, parted, drbd, host, words):
    parted(words)
    assert called(host, "target") == 1
    drbd.lose_peer()
    drbd.generation = NO_OWN
    drbd.is_up = False
    assert act("start") == 0
    assert called(host, "target") == 1


def test_a_copy_that_was_broken_off_goes_on(parted, drbd, host):
    drbd.disk = "Inconsistent"
    assert called(host, "target") == 0
    drbd.disk = "UpToDate"
    drbd.peer_disk = "Inconsistent"
    assert called(host, "source") == 0


def test_of_three_replicas_a_peer_may_have_newer_data_from_the_third(parted, host):
    parted(SERVED, "n3 equal Secondary")
    assert called(host, "target") == 0
    parted(SERVED, "n3 client Secondary")
    assert called(host, "target") == 1


@pytest.mark.parametrize("environ", [{}, {"DRBD_RESOURCE": "r0"}])
def test_a_call_that_does_not_say_what_it_is_about_copies_nothing(host, drbd, sent, environ):
    assert before_resync.run(["target"], environ, host) == 1


def test_a_look_while_drbd_asks_leaves_the_account_as_it_was(act, parted, drbd, host):
    drbd.find_peer()
    drbd.replication = "WFBitMapT"
    drbd.peer_disk = "Consistent"
    act("monitor")
    assert called(host, "target") == 1


def test_who_is_frozen_and_gives_way_is_overwritten(act, drbd, host, known):
    drbd.role = "Primary"
    drbd.generation = NO_OWN
    act("monitor")
    drbd.lose_peer()
    drbd.suspended = "fencing"
    act("monitor")
    drbd.role = "Secondary"
    drbd.suspended = "no"
    act("monitor")
    assert called(host, "target") == 0


class TestAgent:
    """It does not connect what is to stay apart."""

    @pytest.mark.parametrize(
        ("version", "orders"),
        [
            (b"8.4.11", ["new-resource", "new-minor", "attach"]),
            (b"9.2.16", ["new-resource", "new-minor", "new-peer", "new-path", "peer-device-options", "attach"]),
        ],
    )
    def test_start_brings_it_up_alone_and_people_are_told(self, act, parted, drbd, host, sent, version, orders):
        host.files["/proc/drbd"] = b"version: " + version + b" (api:1)\n"
        drbd.is_up = False
        assert act("start") == 0
        assert [words[0] for words in drbd.orders("drbdadm") if words[0] != "get-gi"] == orders
        assert [each.kind for each in sent] == ["drbd-split-brain"]

    def test_the_monitor_names_the_command(self, act, parted, drbd, reasons):
        drbd.is_up = False
        act("start")
        assert act("monitor") == 190
        assert "split brain with n2 (StandAlone): both were written since they parted (kvmha drbd heal)" in reasons[-1]

    def test_what_is_up_already_is_not_adjusted(self, act, parted, drbd):
        drbd.lose_peer()
        assert act("start") == 0
        assert ("adjust", "r0") not in drbd.orders("drbdadm")

    def test_a_peer_that_starts_changes_nothing(self, act, parted, drbd):
        drbd.lose_peer()
        drbd.connection = "StandAlone"
        told = {"notify_type": "pre", "notify_operation": "start", "notify_start_uname": "n2"}
        assert act("notify", meta=told) == 0
        assert ("adjust", "r0") not in drbd.orders("drbdadm")

    def test_who_wants_no_guard_has_none(self, act, parted, drbd):
        drbd.is_up = False
        assert act("start", stale_data_guard="false") == 0
        assert ("adjust", "r0") in drbd.orders("drbdadm")

    def test_a_connection_that_was_ended_by_hand_comes_back_with_the_next_start(self, act, parted, drbd):
        parted("parted Secondary")
        drbd.is_up = False
        assert act("start") == 0
        assert ("adjust", "r0") in drbd.orders("drbdadm")
