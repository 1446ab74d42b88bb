"""Send a test alert from each node, and keep in the cluster from which nodes it has arrived."""

from __future__ import annotations

import functools

from kvmha import alert
from kvmha.alert import Alert, channels
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.nodes.calls import Call, Named, refuse_old_nodes
from kvmha.nodes.parallel import run_parallel
from kvmha.record import Record
from kvmha.store.attributes import ALERT_TEST
from kvmha.tools import alert_conf
from kvmha.tools.pacemaker import permanent_attributes

ARRIVED = "arrived"

TIMEOUT_S = 60.0

NO_RECIPIENT = "no recipient (add notify to cluster.yaml, then run kvmha cluster apply)"


class NodeTrial(Record):
    """Whom the test of one node has reached, and why it has not reached others."""

    node: str
    told: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()


SEND_TEST = Call("alerts-test", Named, NodeTrial)


def send_tests(host: Host, *, is_dry_run: bool) -> list[NodeTrial]:
    """Have all members send a test; a dry run names this node's recipients. Raises UserError, CommandError."""
    live = LiveCluster(host)
    status = live.find_status()
    if status is not None:
        refuse_old_nodes(live.access, live.list_online())
    if is_dry_run:
        names = (*alert.find_programs(host), *channels.name_channels(alert_conf.read_channels(host)))
        return [
            NodeTrial(node=live.here if status else own_name(host), told=names, failed=() if names else (NO_RECIPIENT,))
        ]
    if status is None:
        return [_send_here(host, Named(name=own_name(host)))]

    def send_from(node: str) -> NodeTrial:
        if node not in live.list_online():
            return NodeTrial(node=node, failed=("it is offline",))
        if node == live.here:
            return _send_here(host, Named(name=node))
        try:
            return SEND_TEST.call(live.access, node, Named(name=node), timeout=2 * TIMEOUT_S)
        except CommandError as error:
            return NodeTrial(node=node, failed=(f"{error} (run this command there too)",))

    members = (node.name for node in status.nodes if node.kind in ("", "member"))
    return list(run_parallel(*(functools.partial(send_from, node) for node in members)))


@SEND_TEST.answered_by
def _send_here(host: Host, request: Named) -> NodeTrial:
    node = request.name
    sentence = f"This is a test from {node}. Nothing is broken."
    test = Alert(kind="test", subject=node, sentence=sentence, title=f"test from {node}", is_counted=False)
    failed: list[str] = []
    told = alert.send(host, test, seconds=TIMEOUT_S, failures=failed)
    if not told and not failed:
        failed.append(NO_RECIPIENT)
    if LiveCluster(host).find_status() is not None:
        permanent_attributes.write(host, ALERT_TEST, node, "failed" if failed else ARRIVED, timeout=TIMEOUT_S)
    return NodeTrial(node=node, told=told, failed=tuple(failed))
