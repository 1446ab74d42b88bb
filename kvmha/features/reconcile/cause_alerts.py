"""Send one alert for each cause of the status, and one more when it is over.

All nodes with recipients look. They take turns: the next one sends what the ledger still lacks after a minute, as when
the first one is busy, or its mail does not get out.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kvmha import alert
from kvmha.actions.status.cluster_status import gather_status
from kvmha.alert import OVER, Alert, channels, ledger
from kvmha.alert.recipients import has_recipients
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.host import Host
from kvmha.policy.protection import alarms
from kvmha.policy.protection.alarms import Alarm, Ledger
from kvmha.record import Record
from kvmha.remedy import advise, join
from kvmha.store.attributes import ALERT_LEDGER, DUE_ALERTS
from kvmha.tools import alert_conf
from kvmha.tools.pacemaker import node_attributes

GONE = "gone"

TURN_S = 60.0

RETRY_S = 60.0

TIMEOUT_S = 45.0


class Wait(Record):
    """An alert that a node has yet to send, by its own steady clock."""

    since: float
    failed_at: float | None = None


class Waits(Record):
    """Those of a node. The others' watches wake when they change."""

    by_key: dict[str, Wait] = {}  # noqa: RUF012 (nobody changes it)


@on.change_of(*on.CLUSTER, on.alerts, on.thin_pools, on.redundancy, on.unwritable, on.drbd_peers)
def send_alerts(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Tell whether nothing waits for the next run. Raises CommandError, UserError."""
    host = live.host
    if not has_recipients(host):
        return True
    snapshot, status = gather_status(host)
    drills = ledger.query_drills(host)
    sender = _Sender(host, live.here, [node.name for node in snapshot.members if node.is_online], say)
    sender.record(alarms.with_fencings(sender.known, status.losses, drills))
    current = alarms.list_alarms(status, snapshot, sender.known, drills)
    new = [each for each in current if not sender.known.covers(each)]
    due = [each for each in new if sender.is_due("", each, each.patience_s)]
    # Thirty guests that hang are one mail.
    for kind in dict.fromkeys(each.kind for each in due):
        told = [each for each in due if each.kind == kind]
        if sender.send("", told, _describe_alarms(snapshot.cluster, told)):
            known = ledger.query(host)
            sender.record(
                alarms.with_fencings(known.replace(alarms=(*known.alarms, *told)), status.losses, drills), known
            )
    gone = [each for each in alarms.list_over(sender.known, current, snapshot) if sender.is_gone_for_all(each)]
    ended = [each for each in gone if sender.is_due(OVER, each, alarms.OVER_S)]
    for kind in dict.fromkeys(each.kind for each in ended):
        told = [each for each in ended if each.kind == kind]
        if sender.send(OVER, told, _describe_end(snapshot.cluster, told, current)):
            known = ledger.query(host)
            sender.record(known.replace(alarms=tuple(each for each in known.alarms if each not in told)), known)
    return sender.finish() and not alarms.is_in_drill(drills, snapshot.at)


class _Sender:
    """One look of this node: the ledger, and for how long it has lacked what."""

    def __init__(self, host: Host, here: str, online: Sequence[str], say: Callable[[str], None]) -> None:
        self._host = host
        self._here = here
        self._online = online
        self._say = say
        self.known = ledger.keep_copy(host, here)
        texts = node_attributes.of_all_nodes(host, DUE_ALERTS)
        self._by_node = {node: (DUE_ALERTS.load(texts.get(node, ""), Waits) or Waits()).by_key for node in online}
        self._before = self._by_node.get(here, {})
        self._waits: dict[str, Wait] = {}
        self._is_soon = False

    def record(self, changed: Ledger, before: Ledger | None = None) -> None:
        """Publish a ledger that differs from the one that it was made of."""
        self.known = changed if changed == (before or self.known) else ledger.publish(self._host, changed)

    def is_gone_for_all(self, told: Alarm) -> bool:
        """Note that this node sees a cause no more, and tell whether none does: each has its own samples and links."""
        key = _make_key(GONE, told)
        self._waits[key] = self._before.get(key, Wait(since=self._host.now()))
        others = {*node_attributes.of_all_nodes(self._host, ALERT_LEDGER)} - {self._here}
        return all(key in waits for node, waits in self._by_node.items() if node in others)

    def is_due(self, event: str, told: Alarm, patience_s: float) -> bool:
        """Note that an alert waits, and tell whether this node is to send it now."""
        now = self._host.now()
        key = _make_key(event, told)
        wait = self._waits[key] = self._before.get(key, Wait(since=now))
        due_at = wait.since + patience_s + TURN_S * alarms.rank_senders(self._online, [told]).get(self._here, 0)
        self._is_soon = self._is_soon or due_at - now < on.ALERTS_LOOK_S
        return now >= due_at and (wait.failed_at is None or now >= wait.failed_at + RETRY_S)

    def send(self, event: str, told: Sequence[Alarm], message: Alert) -> bool:
        """Send an alert, and tell whether it has arrived. The journal and the programs get only the first attempt."""
        host = self._host
        keys = [_make_key(event, each) for each in told]
        configured = alert_conf.read_channels(host)
        if all(self._waits[key].failed_at is not None for key in keys):
            reached = channels.send(host, message, configured, seconds=TIMEOUT_S)[0] or configured.is_empty
        else:
            self._say(message.title)
            reached = alert.send(host, message, seconds=TIMEOUT_S)
            reached = configured.is_empty or not {*reached}.isdisjoint(channels.name_channels(configured))
        for key in keys:
            self._waits[key] = self._waits[key].replace(failed_at=host.now())
        if reached:
            self._waits = {key: wait for key, wait in self._waits.items() if key not in keys}
        return bool(reached)

    def finish(self) -> bool:
        """Keep the waits, and tell whether none ends soon."""
        if self._waits != self._before:
            text = DUE_ALERTS.render(Waits(by_key=self._waits)) if self._waits else ""
            node_attributes.write(self._host, DUE_ALERTS, text)
        return not (self._is_soon and self._waits)


def _make_key(event: str, told: Alarm) -> str:
    return " ".join((event, told.kind, *told.subjects))


def _name_subjects(told: Sequence[Alarm]) -> str:
    return ", ".join(dict.fromkeys(subject for each in told for subject in each.subjects))


def _make_title(prefix: str, sentences: Sequence[str]) -> str:
    return f"{prefix}: {sentences[0]}" + (f" (and {len(sentences) - 1} more)" if len(sentences) > 1 else "")


def _describe_alarms(cluster: str, told: Sequence[Alarm]) -> Alert:
    """Return an alert in the words of kvmha status."""
    texts = (join("\n    ", (each.problem.said, *each.effects, "remedy: " + each.problem.remedy)) for each in told)
    title = _make_title(cluster, [each.problem.said for each in told])
    return Alert(kind=told[0].kind, subject=_name_subjects(told), sentence=join("\n", texts), title=title, is_once=True)


def _describe_end(cluster: str, told: Sequence[Alarm], current: Sequence[Alarm]) -> Alert:
    # Of one cause that has changed, its last words.
    sentences = list({each.subjects: each.problem.said for each in told}.values())
    lines = [*(f"over: {each}" for each in sentences), *(f"still so: {each.problem.said}" for each in current)]
    return Alert(
        kind=OVER,
        subject=_name_subjects(told),
        sentence=join("\n", (*lines, advise("kvmha status", "shows whether the guests are protected again"))),
        facts={"cause": told[0].kind},
        title=_make_title(f"{cluster}: over", sentences),
        is_once=True,
    )
