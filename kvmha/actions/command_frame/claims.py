"""The claims of commands on guests: taken, released and read here. ``policy.cluster.claims`` has the rules.

Each node has its claims in a file, and publishes them as a private attribute. That needs no ssh, aborts no transition,
and goes when the node leaves the cluster. Pacemaker's scheduler and the agents know nothing of it.

Invariants: a claim counts only while its task runs. A command goes on only after its own claim has come back from the
cluster, and all nodes get the attributes in one order: so of two commands, at least the later one sees the other.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Iterator

from kvmha.actions.command_frame import tasks
from kvmha.host import CommandError, Host
from kvmha.nodes import lock
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.claims import DRAIN, READ, STOP, Claim, describe, is_rival, makes_way
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.attributes import CLAIMS
from kvmha.store.files import OWN_CLAIMS
from kvmha.store.row import Unreadable
from kvmha.tools.pacemaker import attrd_updater, node_attributes

TIMEOUT_S = 30.0
POLL_S = 0.05

TIE_S = 2.0
"""Seconds for which, of two commands that see each other, that of the first node waits for the other to give way."""

WAY_LIMIT_S = 60.0
"""Seconds for a claim that gives way to end."""

WAY_POLL_S = 1.0


class NodeClaims(Record):
    """The claims of one node."""

    claims: tuple[Claim, ...]
    ended: str = ""
    """The task whose claim has ended last."""


def read_own(host: Host) -> list[Claim]:
    """Return the claims of the commands that run on this node."""
    stored = OWN_CLAIMS.read(host, NodeClaims) or NodeClaims(claims=())
    return [claim for claim in stored.claims if tasks.is_running(host, claim.task)]


def query(access: NodeAccess) -> list[Claim]:
    """Return the claims of all nodes, the oldest first; without a cluster those of this one. Raises CommandError.

    Those of another node's dead commands are among them until that node has published its claims again.
    """
    others = (claim for claim in _query_published(access.host) or () if claim.node != access.here)
    return sorted((*read_own(access.host), *others), key=lambda claim: claim.since)


def query_mark(host: Host) -> str:
    """Return a text that changes when a command takes or ends a claim, however short; empty if that is not known."""
    with contextlib.suppress(CommandError):
        return str([*node_attributes.of_all_nodes(host, CLAIMS, timeout=TIMEOUT_S).items()])
    return ""


def publish(access: NodeAccess) -> None:
    """End the claims of this node's dead commands, and give the cluster those that it has lost. Raises CommandError."""
    host = access.host
    published = _query_published(host)
    own = [claim for claim in published or () if claim.node == access.here]
    if read_own(host) != own or (not own and OWN_CLAIMS.exists(host)):
        _store(host, lambda claims: claims, is_cluster=published is not None)


class Claimant:
    """One command that wants a claim. Methods raise HeldError while another command has the guest, and CommandError."""

    def __init__(self, access: NodeAccess, claim: Claim) -> None:
        self._access = access
        self._host = access.host
        self._claim = claim
        self._silent: set[str] = set()

    def check(self) -> bool:
        """Refuse a claim that could not be taken now; tell whether a cluster runs here."""
        published = _query_published(self._host)
        self._refuse(self._find_own_rival(read_own(self._host)) or self._find_other_rival(published or ()))
        return published is not None

    @contextlib.contextmanager
    def hold(self) -> Iterator[None]:
        """Hold the claim."""
        claim = self._claim
        is_cluster = None

        def add(claims: list[Claim]) -> list[Claim]:
            self._refuse(self._find_own_rival(claims))
            return [*claims, claim]

        try:
            with contextlib.suppress(*((CommandError, OSError) if claim.kind == STOP else ())):
                is_cluster = self.check()
                _store(self._host, add, is_cluster=is_cluster)
                if is_cluster and claim.kind != STOP:
                    self._confirm()
            yield
        finally:
            # Where that fails, the claim ends with its task.
            with contextlib.suppress(CommandError, OSError):
                if is_cluster is not None:
                    _store(self._host, lambda claims: _without(claims, claim), is_cluster=is_cluster, ended=claim.task)

    def find_waiter(self) -> Claim | None:
        """Return the claim of a command to which this one has to give way."""
        if not self._claim.gives_way:
            return None
        waiters = (other for other in query(self._access) if makes_way(self._claim, other))
        return next(filter(self._may_run, waiters), None)

    def _confirm(self) -> None:
        """Wait until the cluster has the claim, and no rival that was taken at the same time."""
        host = self._host
        since = self._host.now()
        for _ in host.poll(TIMEOUT_S, POLL_S):
            published = _query_published(host) or ()
            if self._claim in published:
                rival = self._find_other_rival(published)
                if rival is None or rival.node < self._claim.node or host.now() > since + TIE_S:
                    self._refuse(rival)
                    return self._wait_for_way(published)
        raise CommandError(
            (attrd_updater.PROGRAM,),
            with_remedy(
                f"has not recorded this command's lock within {TIMEOUT_S:.0f} s", "see " + advise("kvmha status")
            ),
        )

    def _wait_for_way(self, published: Iterable[Claim]) -> None:
        """Wait for the end of the claims that give way to this one; they see it within seconds."""
        for held in (held for held in published if makes_way(held, self._claim)):
            polls = self._host.poll(WAY_LIMIT_S, WAY_POLL_S)
            if all(held in query(self._access) and self._may_run(held) for _ in polls):
                self._refuse(held)

    def _is_rival(self, held: Claim) -> bool:
        return is_rival(held, self._claim) and not makes_way(held, self._claim)

    def _find_own_rival(self, claims: Iterable[Claim]) -> Claim | None:
        return next(filter(self._is_rival, claims), None)

    def _find_other_rival(self, published: Iterable[Claim]) -> Claim | None:
        rivals = (held for held in published if held.node != self._claim.node and self._is_rival(held))
        return next(filter(self._may_run, rivals), None)

    def _may_run(self, held: Claim) -> bool:
        """Tell whether another node's command runs; unknown counts as yes, and such a node is asked once."""
        if held.node not in self._silent:
            try:
                return lock.is_held_on(self._access, held.node, tasks.lock_path(held.task))
            except CommandError:
                self._silent.add(held.node)
        return True

    def _refuse(self, rival: Claim | None) -> None:
        if rival is None:
            return
        shared = ", ".join(guest for guest in self._claim.guests if guest in rival.guests)
        problem = about(shared, "another command works on it") if shared else "another command migrates guests"
        remedies = ["wait for its end"]
        if rival.node in self._silent:
            if_dead = "if that command has died, run"
            remedies.append(
                advise("kvmha tasks", "to end its claim", node=rival.node, place=f"on {rival.node}", condition=if_dead)
            )
        raise lock.HeldError(problem + f": {describe(rival, self._host.wall_clock())}", *remedies)


def _without(claims: list[Claim], claim: Claim) -> list[Claim]:
    """Return claims without one; a step of a command may have taken an equal one."""
    index = claims.index(claim) if claim in claims else len(claims)
    return claims[:index] + claims[index + 1 :]


def _store(host: Host, edit: Callable[[list[Claim]], list[Claim]], *, is_cluster: bool, ended: str = "") -> None:
    """Change this node's claims, and publish them; the task whose claim has ``ended`` stays there as a mark."""
    held = host.lock(f"{OWN_CLAIMS.path}.lock", timeout=TIMEOUT_S)
    if held is None:
        raise CommandError(
            (OWN_CLAIMS.path,),
            with_remedy(f"is locked by another command for {TIMEOUT_S:.0f} s", "see " + advise("kvmha tasks")),
        )
    try:
        claims = edit(read_own(host))
        text = OWN_CLAIMS.render(NodeClaims(claims=tuple(claims), ended=ended))
        if claims:
            OWN_CLAIMS.write_text(host, text)
        if is_cluster:
            # Without the signs that versions of Pacemaker escape in different ways.
            value = re.sub(r"[&<>']|\\\\", lambda sign: f"\\u{ord(sign[0][0]):04x}", text).replace('"', "'")
            node_attributes.write(host, CLAIMS, value if claims or ended else "", timeout=TIMEOUT_S)
        if not claims:
            # Last: while it is there, the timer publishes.
            OWN_CLAIMS.remove(host)
    finally:
        host.unlock(held)


def _query_published(host: Host) -> list[Claim] | None:
    """Return the claims that the cluster has; None if none runs here."""
    texts = attrd_updater.query_all(host, CLAIMS.place, timeout=TIMEOUT_S)
    try:
        stored = [CLAIMS.parse(text.replace("'", '"'), NodeClaims) for text in (texts or {}).values()]
    except Unreadable as error:
        raise CommandError((f"{CLAIMS.place}:",), error.problem) from None
    return None if texts is None else [claim for each in stored for claim in each.claims]


def is_guest_claimed(access: NodeAccess, name: str) -> bool:
    """Tell whether a command that lives may move or change a guest. Raises CommandError."""
    # Each node ends the claims of its own dead commands.
    publish(access)
    return any(claim.kind == DRAIN or (claim.kind != READ and name in claim.guests) for claim in query(access))
