"""Properties of the cluster and defaults of its resources, with the reasons for them."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping

from kvmha.cluster.description.cluster_yaml import fence_devices, is_pair
from kvmha.cluster.description.configuration.parts import Setting
from kvmha.cluster.description.fields import ClusterDescription, Sbd
from kvmha.policy import timing
from kvmha.tools.pacemaker.cib import parse_timeout_ms
from kvmha.tools.pacemaker.cib.properties import with_older_names

STICKINESS = 1000
PREFERENCE = 100
APART = 5000
"""Scores: to stay, for the preferred node, and against a guest that it is kept apart from."""

PREFERENCE_OF_AVOIDED = 10
"""PREFERENCE of a guest that others are kept apart from. It is placed before them, and only one part in 200 (INFINITY /
APART) of their stickiness counts against their nodes: 30 points, which have to outweigh this."""

MOST_STICKINESS_ON_DISKS = 8000
"""Less than a DRBD replica loses if its disk fails (9000), so that its guest still leaves it."""

STICKINESS_NAME = "resource-stickiness"

PRIORITY = 1
CHOSEN_BY_USER = "chosen in cluster.yaml"


def properties(description: ClusterDescription) -> tuple[Setting, ...]:
    """Return the properties of the cluster."""
    settings = [
        Setting(
            name="stonith-enabled",
            value="true",
            why="a guest of a lost node starts elsewhere only after that node was powered off",
        ),
        Setting(
            name="no-quorum-policy",
            value="freeze",
            why="a part without quorum starts nothing, and keeps its guests running until the others fence it; "
            '"stop" would shut down every guest for nothing where a broken switch separates all nodes, and no '
            "second copy can start meanwhile, because that takes quorum and fencing",
        ),
        Setting(
            name="start-failure-is-fatal",
            value="false",
            why="a passing failure to start (libvirtd restarting, a route not there yet) is tried again on the "
            "same node; migration-threshold says how often",
        ),
        Setting(
            name="load-threshold",
            value="1000%",
            why="by default Pacemaker does one thing at a time on nodes with a load above 1.6 per processor, and "
            "the guests of a lost node then wait for each other just when the survivors are busy",
        ),
        Setting(
            name="transition-delay",
            value=f"{timing.TRANSITION_DELAY_MS}ms",
            why="when a node is lost, Pacemaker mostly wants to decide while that is being written down, and then "
            "sleeps for a second: this moment's wait spares it",
        ),
        Setting(
            name="migration-limit",
            value=str(description.migration.limit),
            why="one guest's memory rarely fills a link alone, and many that share it converge late or not at all",
        ),
        Setting(
            name="pe-error-series-max",
            value="1000",
            why="by default Pacemaker keeps the input of each decision with an error for ever, which fills /var",
        ),
    ]
    if len(description.nodes) > 2:
        settings.append(
            Setting(
                name="concurrent-fencing",
                value="true",
                why="of two nodes that fail together the second is fenced at once, and not after the first, which "
                "may take long or fail; Pacemaker 2 has it off by default in Debian",
            )
        )
    if is_pair(description) and description.timing.fencing_delay:
        delay = 2 * description.timing.fencing_delay
        settings.append(
            Setting(
                name="priority-fencing-delay",
                value=f"{delay}s",
                why="in a split both halves of a pair are quorate and fence each other; the side with the higher "
                "total priority of guests fires first. Pacemaker asks for at least twice a device's static delay",
            )
        )
    if description.sbd:
        settings += _sbd_properties(description, description.sbd)
    if any(node.memory is not None or node.vcpu is not None for node in description.nodes):
        settings.append(
            Setting(
                name="placement-strategy",
                value="balanced",
                why="guests start only where their memory and processors fit, and spread over the nodes",
            )
        )
    return _with_user_settings(settings, with_older_names(description.properties))


def resource_defaults(description: ClusterDescription) -> tuple[Setting, ...]:
    """Return the meta attributes that all resources have."""
    settings = [
        Setting(
            name=STICKINESS_NAME,
            value=str(STICKINESS),
            why=f"against {PREFERENCE} for the preferred node: a guest starts where it prefers to be, and does not "
            "move back there by itself after a failover; each move is a risk, and an administrator chooses when",
        ),
        Setting(name="migration-threshold", value="3", why="after three failures a resource goes to another node"),
        Setting(name="failure-timeout", value="600s", why="failures that are ten minutes old count no longer"),
    ]
    return _with_user_settings(settings, description.resource_defaults)


def msgwait_s(sbd: Sbd) -> int:
    """Return sbd's msgwait in seconds."""
    return math.ceil(timing.msgwait_s(sbd.watchdog_timeout, sbd.msgwait))


def watchdog_wait_s(sbd: Sbd) -> int:
    """Return the seconds after which a lost node counts as reset by its own watchdog."""
    return sbd.stonith_watchdog_timeout or 2 * sbd.watchdog_timeout


def sbd_fencing_time_s(sbd: Sbd) -> int:
    """Return the seconds that fencing by a poison pill may take: msgwait, a fifth more, and the agent's own start."""
    return math.ceil(msgwait_s(sbd) * 1.2) + 10


def sbd_delay_start_s(description: ClusterDescription, sbd: Sbd) -> int:
    """Return the seconds that a booting node waits, until the others have noticed its loss and fenced it."""
    totem = timing.totem(
        len(description.nodes), token=description.timing.token, coefficient=0, consensus=description.timing.consensus
    )
    delay = 3 * description.timing.fencing_delay if is_pair(description) else 0
    wait = msgwait_s(sbd) if sbd.devices else watchdog_wait_s(sbd)
    return math.ceil((totem.token + totem.consensus) / 1000) + delay + wait


def device_timeout_s(sbd: Sbd) -> int:
    """Return the timeout, in seconds, of a fence device that is tried before the node's own watchdog.

    Before 2.1.6 Pacemaker gives up after 1.2 times the timeouts of the devices, and the wait for the watchdog has to
    fit into that fifth (fenced_remote.c: get_op_total_timeout).
    """
    return max(math.ceil(timing.STONITH_TIMEOUT_S), 5 * watchdog_wait_s(sbd))


def time_before_watchdog_s(description: ClusterDescription) -> int:
    """Return how many seconds the fence devices that are tried before a node's own watchdog may take together.

    0 if there are none, or if the watchdog is not relied on.
    """
    sbd = description.sbd
    if sbd is None or sbd.devices:
        return 0
    before: dict[str, float] = {}
    for device in fence_devices(description):
        if sbd.level is None or device.level < sbd.level:
            own = parse_timeout_ms(device.options.get("pcmk_reboot_timeout", "")) or 0
            before[device.node] = before.get(device.node, 0.0) + (own / 1000 or device_timeout_s(sbd))
    return math.ceil(max(before.values(), default=0.0))


def _sbd_properties(description: ClusterDescription, sbd: Sbd) -> Iterator[Setting]:
    if sbd.devices:
        yield Setting(
            name="stonith-timeout",
            value=f"{max(60, sbd_fencing_time_s(sbd))}s",
            why=f"a poison pill counts as taken after msgwait ({msgwait_s(sbd)} s), and the fencing must not "
            "be given up before that",
        )
        return
    yield Setting(
        name="stonith-watchdog-timeout",
        value=f"{watchdog_wait_s(sbd)}s",
        why=f"a node that is lost counts as fenced after this time; its watchdog resets it after "
        f"{sbd.watchdog_timeout} s",
    )
    turn = time_before_watchdog_s(description)
    if turn > timing.STONITH_TIMEOUT_S:
        yield Setting(
            name="stonith-timeout",
            value=f"{turn}s",
            why="the fence devices before the watchdog may take so long to fail, and Pacemaker relies on the "
            "watchdog only if it comes to that in time",
        )


def _with_user_settings(settings: Iterable[Setting], chosen: Mapping[str, str]) -> tuple[Setting, ...]:
    """Return the settings with those from cluster.yaml, which replace ours and come after them."""
    kept = [setting for setting in settings if setting.name not in chosen]
    return (*kept, *(Setting(name=name, value=value, why=CHOSEN_BY_USER) for name, value in chosen.items()))
