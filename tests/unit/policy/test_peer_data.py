"""No acknowledged write is lost by a promotion, whatever happens to two nodes in whatever order.

A small world of two nodes whose DRBD claims of every disk that it is current, as 8.4 without fencing does after a
crash, and whose cluster promotes whatever the guard lets it.
"""

from __future__ import annotations

from copy import copy

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvmha.policy.drbd import peer_data, promotion
from kvmha.policy.drbd.peer_data import LEFT, WENT_ON, NodeView, PeerDataAccount
from kvmha.policy.drbd.promotion import PromotionScores
from kvmha.policy.drbd.replica import PRIMARY, SECONDARY, Peer, PeerVolume, Replica, Volume
from tests import policy_invariants

DEPTH = 5

ACTIONS = (
    "write", "look a", "look b", "cut a", "cut b", "boot a", "boot b", "fence a", "fence b",
    "unplug", "plug", "sync", "promote a", "promote b", "demote a", "demote b", "stop a", "stop b", "start a",
    "start b", "wait",
)  # fmt: skip


class Node:
    """One machine: what its disk holds, and what its agent keeps."""

    def __init__(self, name):
        self.name = name
        self.is_on = True
        self.is_clean = True
        self.is_up = True
        self.fenced = 0.0
        self.role = SECONDARY
        self.holds = frozenset()
        self.is_whole = True
        """Its disk is no half of a resynchronisation; DRBD keeps that through a crash."""
        self.has_older_peer = False
        """DRBD has kept that the peer's disk was outdated, or half of a resynchronisation."""
        self.has_generation = False
        """It could write when it had lost its peer, and DRBD has kept a generation for that."""
        self.known = PeerDataAccount()
        self.life = f"{name}/0"
        self.word = ""
        self.may_go_on = False
        """Its handler has dealt with the peer, so DRBD lets it write alone."""
        self.forbids = ""
        """Whom the constraint keeps from promotion, in this node's copy of the configuration."""


class World:
    """Two nodes, one replication link, and a cluster network that always works."""

    def __init__(self, *, fences):
        self.a = Node("a")
        self.b = Node("b")
        self.fences = fences
        self.is_plugged = True
        self.is_connected = True
        self.acknowledged = frozenset()
        self.given_up = ""
        """Who has not heard yet that an administrator went on without it."""
        self.now = 1000.0
        self.count = 0
        for node in (self.a, self.b):
            self.look(node)

    def branch(self):
        """Return a world of its own in the same state; what a node has is replaced and never changed in place."""
        twin = copy(self)
        twin.a, twin.b = copy(self.a), copy(self.b)
        return twin

    def other(self, node):
        return self.b if node is self.a else self.a

    # ------------------------------------------------------------- what is seen

    def replica(self, node):
        peer = self.other(node)
        if self.is_connected:
            disk = "UpToDate" if peer.is_whole else "Inconsistent"
            seen = Peer(
                name=peer.name, connection="Connected", role=peer.role, volumes=(PeerVolume(number=0, disk=disk),)
            )
        else:
            disk = "Outdated" if node.has_older_peer else "DUnknown"
            state = "StandAlone" if self.is_split() else "Connecting"
            seen = Peer(name=peer.name, connection=state, volumes=(PeerVolume(number=0, disk=disk),))
        disks = (Volume(number=0, minor=0, disk="UpToDate" if node.is_whole else "Inconsistent"),)
        return Replica(resource="r0", role=node.role, volumes=disks, peers=(seen,))

    def nodes(self):
        return tuple(
            NodeView(
                name=node.name,
                is_online=node.is_on,
                is_unclean=not node.is_on and not node.is_clean,
                is_promoted=node.is_on and node.role == PRIMARY,
                word=node.word if node.is_on else "",
                fenced=node.fenced,
            )
            for node in (self.a, self.b)
        )

    def learn(self, node, replica, nodes):
        went_on = node.has_generation
        return peer_data.update_knowledge(
            node.known, replica, life=node.life, now=self.now, nodes=nodes, went_on=went_on
        )

    def look(self, node):
        if not node.is_up:
            return
        replica = self.replica(node)
        nodes = self.nodes() if peer_data.needs_cluster_view(node.known, replica) else None
        node.known = self.learn(node, replica, nodes)
        node.word = peer_data.notice_for_peers(replica, node.known) if node.is_whole else ""

    # --------------------------------------------------------------- what happens

    def act(self, action):
        self.now += 1.0
        verb, _, name = action.partition(" ")
        node = {"a": self.a, "b": self.b}.get(name)
        getattr(self, f"do_{verb}")(*([node] if node else []))

    def do_wait(self):
        self.now += 30.0

    def do_write(self):
        writers = [node for node in (self.a, self.b) if node.is_up and node.role == PRIMARY and self.has_data(node)]
        for node in writers:
            if not self.is_connected and self.fences and not node.may_go_on:
                self.handle(node)
            if not self.is_connected and self.fences and not node.may_go_on:
                continue
            self.count += 1
            node.holds |= {self.count}
            if self.is_connected:
                self.other(node).holds |= {self.count}
            self.acknowledged |= {self.count}

    def has_data(self, node):
        return node.is_whole or self.is_connected

    def handle(self, node):
        """Be the handler of DRBD: with the peer off, or kept from promotion, the node may go on."""
        peer = self.other(node)
        if peer.is_on and peer.role == PRIMARY:
            return
        if peer.is_on or peer.is_clean:
            node.may_go_on = node.has_older_peer = True
            node.has_generation = node.has_generation or node.role == PRIMARY
            for one in (self.a, self.b):
                if one.is_on:
                    one.forbids = peer.name

    def do_look(self, node):
        self.look(node)

    def do_cut(self, node):
        node.is_on = False
        node.is_up = False
        node.is_clean = False
        self.part(node)

    def do_fence(self, node):
        """A node that is lost is made sure of; one that works is not fenced here."""
        if not node.is_on:
            node.is_clean = True
            node.fenced = self.now

    def part(self, node):
        self.disconnect()
        node.role = SECONDARY
        node.may_go_on = False

    def do_boot(self, node):
        if node.is_on:
            return
        node.is_on = True
        node.is_clean = True
        node.word = ""
        if self.other(node).is_on:
            node.forbids = self.other(node).forbids
        self.do_start(node)

    def do_start(self, node):
        if not node.is_on or node.is_up:
            return
        node.is_up = True
        node.role = SECONDARY
        self.count += 1
        node.life = f"{node.name}/{self.count}"
        self.connect()
        self.look(node)

    def do_stop(self, node):
        if not node.is_up or node.role == PRIMARY:
            return
        self.look(node)
        if self.is_connected and node.is_whole and self.other(node).is_whole:
            node.word = LEFT
        node.is_up = False
        self.part(node)

    def disconnect(self):
        for node in (self.a, self.b):
            is_alone = self.is_connected and node.is_up and node.role == PRIMARY and not self.fences
            node.has_generation = node.has_generation or is_alone
        self.is_connected = False

    def do_unplug(self):
        self.disconnect()
        self.is_plugged = False

    def do_plug(self):
        self.is_plugged = True
        self.connect()

    def could_meet(self):
        return self.is_plugged and self.a.is_up and self.b.is_up and not self.is_connected

    def is_split(self):
        """Tell whether DRBD has given the connection up, because each side has what the other one lacks."""
        a = self.a
        b = self.b
        return self.could_meet() and (a.holds | b.holds not in (a.holds, b.holds) or a.role == b.role == PRIMARY)

    def connect(self):
        a = self.a
        b = self.b
        if not self.could_meet() or self.is_split() or not (a.is_whole or b.is_whole):
            return
        newest = a.holds | b.holds
        target = b if newest == a.holds and a.is_whole else a
        if target.role == PRIMARY and target.holds != newest:
            return
        self.is_connected = True
        target.is_whole = a.holds == b.holds and a.is_whole and b.is_whole
        for node in (a, b):
            node.may_go_on, node.has_older_peer = False, not self.other(node).is_whole
        if target.is_whole:
            self.release()
        for node in (a, b):
            if node.known.accepted:
                # The cluster notifies each side when the other one has come up.
                self.look(node)

    def release(self):
        """Forget what was kept while the two were not the same."""
        for node in (self.a, self.b):
            node.forbids = ""
            node.has_generation = False

    def do_sync(self):
        """End a resynchronisation, if there is one."""
        for node in (self.a, self.b):
            if self.is_connected and not node.is_whole:
                node.holds = self.other(node).holds
                node.is_whole = True
                self.other(node).has_older_peer = False
                self.release()

    def do_demote(self, node):
        if node.is_up:
            node.role = SECONDARY
            if self.is_connected and self.other(node).is_up:
                self.look(self.other(node))

    def do_accept(self, node):
        """An administrator goes on with the data of a node whose peer is away, whatever that may hold."""
        peer = self.other(node)
        is_in_use = peer.is_on and (peer.role == PRIMARY or peer.word == WENT_ON)
        if not node.is_up or node.role == PRIMARY or self.is_connected or is_in_use or peer.known.accepted:
            return
        node.known = peer_data.accept_data_loss(node.known, (peer.name,), life=node.life, now=self.now)
        self.acknowledged &= node.holds
        self.given_up = peer.name
        for one in (self.a, self.b):
            if one.is_on and one.forbids == node.name:
                one.forbids = ""

    def do_promote(self, node):
        peer = self.other(node)
        if not node.is_up or node.role == PRIMARY or (peer.is_on and peer.role == PRIMARY):
            return
        if node.forbids == node.name:
            return
        self.look(node)
        if not self.has_data(node) and not node.known.accepted:
            return
        replica = self.replica(node)
        known = self.learn(node, replica, self.nodes())
        node.known = known
        if promotion.why_not_promote(replica, known, self.nodes()) is not None:
            return
        if self.fences and not self.is_connected:
            self.handle(node)
            if not node.may_go_on:
                return
        node.role = PRIMARY
        node.has_generation = not self.is_connected
        if known.accepted:
            # DRBD begins a new generation, which no other disk has.
            self.count += 1
            node.holds = node.holds | {self.count}
            node.is_whole = True
        self.look(node)
        if self.given_up == node.name and not peer.is_on:
            # It cannot know, and whoever accepted the loss has been told so.
            self.acknowledged &= node.holds
        lost = self.acknowledged - node.holds - (self.other(node).holds if self.is_connected else frozenset())
        assert not lost, f"{node.name} was promoted without {sorted(lost)}"


def shape(world):
    """Return what tells one state of the world from another: which write it was, and at what second, does not."""
    marks = {
        (one in world.a.holds, one in world.b.holds, one in world.acknowledged) for one in range(1, world.count + 1)
    }

    def of(node):
        fenced = world.other(node).fenced
        peers = tuple(
            (one.standing, one.role, bool(one.lost), world.now - one.lost >= 10, bool(one.missed), one.lost < fenced)
            for one in node.known.peers
        )
        flags = (node.is_on, node.is_clean, node.is_up, node.role, node.word, node.may_go_on, node.forbids,
                 node.is_whole, node.has_older_peer, node.has_generation)  # fmt: skip
        return (*flags, node.known.life == node.life, node.known.role, bool(node.known.accepted), peers)

    return of(world.a), of(world.b), world.is_plugged, world.is_connected, frozenset(marks)


def explore(actions, *, fences, story, depth=DEPTH):
    """Let everything happen in every order after a story, each state of the world once; return how many there were."""
    begun = run(story, fences=fences)
    seen = {shape(begun)}
    front = [begun]
    for _ in range(depth):
        following = []
        for world in front:
            for action in actions:
                after = world.branch()
                after.act(action)
                look = shape(after)
                if look not in seen:
                    seen.add(look)
                    following.append(after)
        front = following
    return len(seen)


FAILOVER = "promote a, write, look b"
BACK = f"{FAILOVER}, cut b, fence b, look a, write, boot b"
CUT_OFF = f"{FAILOVER}, unplug, look b, wait, look b, write, cut a, fence a"
BEGINNINGS = [
    pytest.param(FAILOVER, id="one-is-promoted"),
    pytest.param(f"{FAILOVER}, cut b, look a, boot b", id="a-peer-was-away-for-a-moment"),
    pytest.param(f"{BACK}, look a, look b", id="a-resynchronisation-is-seen"),
    pytest.param(f"{BACK}, look a, look b, sync, cut a, fence a", id="the-source-dies-after-it"),
]


@pytest.mark.parametrize("story", [*BEGINNINGS, pytest.param(CUT_OFF, id="the-newer-side-is-lost")])
def test_with_drbds_fencing_no_order_of_events_loses_an_acknowledged_write(story):
    assert explore(ACTIONS, fences=True, story=story) > 400


@pytest.mark.parametrize("story", BEGINNINGS)
def test_with_a_link_that_holds_no_order_of_crashes_loses_one_without_it_either(story):
    assert explore([one for one in ACTIONS if one not in ("unplug", "plug")], fences=False, story=story) > 400


@pytest.mark.parametrize("more", ["", ", promote b, write", ", promote b, write, cut b, boot a"])
def test_what_is_written_after_a_loss_was_accepted_is_not_lost(more):
    actions = [*ACTIONS, "accept a", "accept b"]
    assert explore(actions, fences=True, story=f"{CUT_OFF}, accept b{more}") > 400


def run(story, *, fences=False):
    world = World(fences=fences)
    for action in story.split(", "):
        world.act(action)
    return world


def test_the_survivor_of_a_plain_power_cut_is_promoted():
    assert run(f"{FAILOVER}, cut a, fence a, promote b").b.role == PRIMARY


def test_it_is_also_right_after_it_has_caught_up():
    assert run(f"{BACK}, look b, sync, cut a, fence a, promote b").b.role == PRIMARY


def test_half_of_a_resynchronisation_is_not_promoted_unless_somebody_accepts_that():
    world = run(f"{BACK}, look b, cut a, fence a, promote b")
    assert world.b.role == SECONDARY
    world.act("accept b")
    world.act("promote b")
    assert world.b.role == PRIMARY


def test_it_is_not_before_the_other_has_been_fenced():
    assert run(f"{FAILOVER}, cut a, promote b").b.role == SECONDARY


@pytest.mark.parametrize("seen", ["look b, fence a", "fence a, look b"])
def test_a_writer_that_was_fenced_and_is_back_is_not_taken_for_one_that_went_on(seen):
    """As after a watchdog's reset, which the cluster counts as fencing only when the node may be up again."""
    story = f"{FAILOVER}, cut a, {seen}, unplug, boot a, wait, promote b"
    assert run(story, fences=True).b.role == PRIMARY


@pytest.mark.parametrize("alone", ["a", "b"])
def test_after_a_power_cut_of_both_neither_alone_is_promoted(alone):
    other = {"a": "b", "b": "a"}[alone]
    world = run(f"{FAILOVER}, cut a, cut b, fence a, fence b, boot {alone}, promote {alone}")
    assert getattr(world, alone).role == SECONDARY
    world.act(f"boot {other}")
    world.act(f"promote {alone}")
    assert getattr(world, alone).role == PRIMARY


def test_who_went_on_alone_and_is_the_only_one_to_come_back_is_promoted():
    story = f"{FAILOVER}, cut b, fence b, look a, write, cut a, boot a, promote a"
    assert run(story).a.role == PRIMARY


def test_who_was_left_behind_and_is_the_only_one_to_come_back_is_not():
    story = f"{FAILOVER}, cut b, fence b, look a, write, cut a, fence a, boot b, promote b"
    assert run(story).b.role == SECONDARY


@pytest.mark.parametrize("back", [f"{FAILOVER}, cut b, look a, boot b", f"{BACK}, look a, sync"])
def test_who_went_on_alone_and_died_before_he_saw_his_peer_again_is_not_promoted_alone(back):
    world = run(f"{back}, cut a, fence a, promote b, write, cut b, fence b, boot a, promote a")
    assert world.a.role == SECONDARY
    world.act("boot b")
    world.act("promote b")
    assert world.b.role == PRIMARY


def test_a_node_that_was_cut_off_from_a_writer_that_lived_on_is_not_promoted():
    story = f"{FAILOVER}, unplug, look b, wait, look b, write, cut a, fence a, promote b"
    assert run(story).b.role == SECONDARY


def test_the_word_of_the_writer_spares_the_wait():
    assert run(f"{FAILOVER}, unplug, look a, look b, write, cut a, fence a, promote b").b.role == SECONDARY


def test_a_planned_move_of_the_role_goes_through_though_the_old_side_stops():
    assert run(f"{FAILOVER}, demote a, stop a, promote b").b.role == PRIMARY


def test_nobody_has_to_tell_of_the_demotion_before_a_stop():
    world = run(FAILOVER)
    # No notification and no monitor between the demotion and the stop: only the word of the node that left.
    world.a.role = SECONDARY
    world.act("stop a")
    world.act("promote b")
    assert world.b.role == PRIMARY


def test_a_peer_that_was_promoted_and_lost_between_two_looks_was_promoted_when_it_was_lost():
    world = World(fences=True)
    world.a.role = PRIMARY
    world.is_connected = False
    world.look(world.b)
    assert world.b.known.of("a").role == PRIMARY


def test_a_writer_that_lost_its_link_before_it_was_demoted_and_stopped_is_not_followed():
    world = run(f"{FAILOVER}, unplug, write")
    world.a.role = SECONDARY
    world.act("stop a")
    world.act("promote b")
    assert world.b.role == SECONDARY


@settings(max_examples=200, deadline=None)
@given(st.lists(st.sampled_from(ACTIONS), max_size=16))
def test_no_score_is_given_where_a_promotion_would_be_refused_for_its_data(actions):
    world = World(fences=True)
    for action in actions:
        world.act(action)
    for node in (world.a, world.b):
        if node.is_up:
            world.look(node)
            replica = world.replica(node)
            score = promotion.score_replica(replica, node.known, PromotionScores(), is_guarded=True)
            policy_invariants.check_promotion(replica, node.known, PromotionScores(), score)
