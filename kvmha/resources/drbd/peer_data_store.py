"""What this node knows about its peers' data, kept on its own disk, so that it survives a power cut.

Not below /run, which is empty after a reboot, when it is needed; not in the cluster's configuration, of which a node
that comes back alone has an old copy; and not in DRBD's metadata, which have no place for it.
"""

from __future__ import annotations

from kvmha.policy.drbd.peer_data import JUMP_S, STANDINGS, UNSEEN, PeerDataAccount, PeerKnowledge
from kvmha.resources.drbd import lasting_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.host import Host
    from kvmha.policy.drbd.replica import DrbdRole

FOLDER = "/var/lib/kvmha/drbd"

COMMAND_WAIT_S = 60.0
"""Seconds in which an administrator's decision should reach a slow disk."""

UNKNOWN = "-"
"""Stands for an unknown life."""

FENCED = "fenced"
"""The line for ``is_fenced``; the name of the peer follows. Older versions ignore it, and write none."""

RESTING = "resting"
"""The line for ``is_resting``."""

CLOCK = "clock"
"""The line for ``jumped_s``: the name of a lost peer, and the time of this node's boot by the clock of its ``lost``."""

BOOT_ID = "/proc/sys/kernel/random/boot_id"


def path(resource: str) -> str:
    """Return the path of a resource's file."""
    return f"{FOLDER}/{resource.replace('/', '_')}"


def read(host: Host, resource: str) -> PeerDataAccount:
    """Return what is known; nothing if there is no file. Raises OSError."""
    text = lasting_file.read(host, path(resource))
    account = parse(text)
    return _with_jumps(host, account, text) if f"\n{CLOCK} " in text else account


def _with_jumps(host: Host, account: PeerDataAccount, text: str) -> PeerDataAccount:
    """Return an account with the jumps of the clock since its peers were lost. Those of another boot are not known."""
    lines = (line.split() for line in text.split("\n"))
    booted = {words[1]: _parse_time(words[2]) for words in lines if words[:1] == [CLOCK] and len(words) == 3}
    boot_time = _read_boot_time(host)
    jumps = {name: round(boot_time - at, 1) for name, at in booted.items() if at and abs(boot_time - at) >= JUMP_S}
    if not jumps or not account.life.startswith(f"{read_boot_id(host)}/"):
        return account
    return account.replace(peers=tuple(peer.replace(jumped_s=jumps.get(peer.name, 0.0)) for peer in account.peers))


def _read_boot_time(host: Host) -> float:
    return host.wall_clock() - host.now()


def read_boot_id(host: Host) -> str:
    """Return what each life of this boot begins with."""
    try:
        return host.read(BOOT_ID).strip()
    except OSError:
        return "unknown"


def try_to_read(host: Host, resource: str) -> tuple[PeerDataAccount, str]:
    """Return what is known, for an action that has to go on in any case; or nothing, and why it cannot be read."""
    try:
        return read(host, resource), ""
    except OSError as error:
        return PeerDataAccount(), lasting_file.describe_error(error)


def parse(text: str) -> PeerDataAccount:
    """Return the knowledge in lines such as ``peer n2 equal Primary 1795404733.4 0 0``; other lines are ignored."""
    life = ""
    role: DrbdRole = "Unknown"
    since = 0.0
    accepted = 0.0
    peers = []
    for line in text.split("\n"):
        fields: list[Any] = line.split()
        if fields[:1] == ["node"] and len(fields) == 5:
            life = fields[1] if fields[1] != UNKNOWN else ""
            role = fields[2]
            since = _parse_time(fields[3])
            accepted = _parse_time(fields[4])
        elif fields[:1] == ["peer"] and len(fields) in (6, 7):
            peers.append(
                PeerKnowledge(
                    name=fields[1],
                    standing=fields[2] if fields[2] in STANDINGS else UNSEEN,
                    role=fields[3],
                    since=_parse_time(fields[4]),
                    lost=_parse_time(fields[5]),
                    # Files of older versions lack this field.
                    missed=_parse_time(fields[6]) if fields[6:] else 0.0,
                    is_fenced=f"{FENCED} {fields[1]}" in text.split("\n"),
                )
            )
    is_resting = RESTING in text.split("\n")
    return PeerDataAccount(
        life=life, role=role, since=since, peers=tuple(peers), accepted=accepted, is_resting=is_resting
    )


def write(host: Host, resource: str, account: PeerDataAccount) -> None:
    """Write the file, to the disk before this returns unless that is slow or cannot be written. Raises OSError."""
    lost = (peer for peer in account.peers if peer.lost)
    clocks = "".join(f"{CLOCK} {peer.name} {_read_boot_time(host) - peer.jumped_s:.3f}\n" for peer in lost)
    lasting_file.write(host, path(resource), render(account) + clocks)


def wait_for_disk(host: Host, resource: str, seconds: float) -> None:
    """Wait until a slow disk has the file, where a reboot may follow.

    After a reboot only "behind" allows a promotion. So what must not be lost is a record that takes this word back.
    """
    lasting_file.save_spare(host, path(resource), wait_s=seconds)


def render(account: PeerDataAccount) -> str:
    """Return the text that ``parse`` reads."""
    lines = [f"node {account.life or UNKNOWN} {account.role or 'Unknown'} {account.since:.3f} {account.accepted:.3f}"]
    lines += [
        f"peer {peer.name} {peer.standing} {peer.role or 'Unknown'} {peer.since:.3f} {peer.lost:.3f} {peer.missed:.3f}"
        for peer in account.peers
    ]
    lines += [f"{FENCED} {peer.name}" for peer in account.peers if peer.is_fenced]
    return "\n".join(lines + ([RESTING] if account.is_resting else [])) + "\n"


def accept_loss(host: Host, resource: str, peers: tuple[str, ...], *, life: str, now: float) -> None:
    """Record that an administrator has chosen this node's data over those of these peers. Raises OSError."""
    from kvmha.policy.drbd.peer_data import accept_data_loss

    write(host, resource, accept_data_loss(read(host, resource), peers, life=life, now=now))
    wait_for_disk(host, resource, COMMAND_WAIT_S)


def give_up_data(host: Host, resource: str, peers: tuple[str, ...], now: float) -> None:
    """Record that an administrator has given up this node's data for those of these peers. Raises OSError."""
    from kvmha.policy.drbd import peer_data

    write(host, resource, peer_data.give_up_data(read(host, resource), peers, now=now))
    wait_for_disk(host, resource, COMMAND_WAIT_S)


def set_behind_fenced(host: Host, resource: str, peers: tuple[str, ...], now: float) -> None:
    """Record that these peers were fenced or excluded while this node had current data. Raises OSError."""
    from kvmha.policy.drbd.peer_data import mark_behind

    account = read(host, resource)
    behind = mark_behind(account, peers, now=now)
    fenced = (peer.replace(is_fenced=True) if peer.name in peers else peer for peer in behind.peers)
    updated = behind.replace(peers=tuple(fenced))
    if updated != account:
        write(host, resource, updated)


def _parse_time(text: str) -> float:
    return float(text) if text.replace(".", "", 1).isdigit() else 0.0
