"""Stop an address: remove it from every link, and keep the other addresses there."""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.networks.network_links import Address, is_link_local
from kvmha.tools.network import conntrack, ip, rtnetlink

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.floating_ip import FloatingIP


def remove_addresses(agent: FloatingIP, ips: list[str]) -> None:
    """Remove addresses from every link of the current network namespace. Raises OcfError if one remains."""
    for address in ips:
        removed = agent.places(address)
        if agent.param("lvs_support") and removed:
            _park_on_loopback(agent, address)
        for place in removed:
            remove_address(agent, place)
        remaining = agent.places(address)
        if remaining:
            link = rtnetlink.name_of(remaining[0].index)
            raise OcfError(codes.ERR_GENERIC, f"{remaining[0].address} is still on {link} after its removal")
        if removed:
            _clean_up(agent, removed[0].address)


def remove_address(agent: FloatingIP, place: Address) -> None:
    """Remove one address from one link, and keep the other addresses of its network."""
    link = rtnetlink.name_of(place.index)
    others = _find_secondaries(place)
    if others:
        _keep_secondaries(agent, place, link)
    # It may be gone already, with its link or by somebody else; the check afterwards counts.
    agent.host.run(*ip.delete_argv(place, link), timeout=change_timeout(agent), ok=None)
    agent.report.log(f"removed {place.address}/{place.prefix} from {link}")
    _restore_addresses(agent, link, others)


def _find_secondaries(place: Address) -> list[Address]:
    """Return the addresses that the kernel removes together with this one, unless it is set to keep them.

    The first IPv4 address of a network on a link carries the later ones, its secondaries (ip-sysctl.rst,
    promote_secondaries).
    """
    wanted = rtnetlink.pack_address(place.address) or b""
    if place.is_secondary or len(wanted) != 4:
        return []
    shift = 32 - place.prefix
    network = int.from_bytes(wanted, "big") >> shift
    return [
        other
        for other in rtnetlink.addresses()
        if other.index == place.index
        and other.is_secondary
        and other.prefix == place.prefix
        and int.from_bytes(rtnetlink.pack_address(other.address) or b"", "big") >> shift == network
    ]


def _keep_secondaries(agent: FloatingIP, place: Address, link: str) -> None:
    """Set the kernel to keep the secondaries. It is not reset: of two agents one would reset it too early."""
    try:
        rtnetlink.keep_secondaries(place.index)
        agent.report.log(f"set promote_secondaries=1 on {link}, so that it keeps its other addresses")
    except OSError as error:
        agent.report.log(f"could not set promote_secondaries on {link}: {error}", warning=True)


def _restore_addresses(agent: FloatingIP, link: str, others: list[Address]) -> None:
    """Add the secondaries again that the kernel removed all the same."""
    if not others:
        return
    present = {(address.index, address.address, address.prefix) for address in rtnetlink.addresses()}
    for other in others:
        if (other.index, other.address, other.prefix) not in present:
            label = other.label if ":" in other.label else ""
            wanted = ip.AddressSettings(link=link, address=other.address, prefix=other.prefix, label=label)
            agent.host.run(*ip.add_argv(wanted), timeout=change_timeout(agent), ok=None)
            agent.report.log(
                f"added {other.address}/{other.prefix} to {link} again, which the kernel had removed with it",
                warning=True,
            )


def _park_on_loopback(agent: FloatingIP, address: str) -> None:
    """Put the address on lo, for the packets that an LVS director sends to this node."""
    if not any(agent.is_parked(place) for place in rtnetlink.places(address)):
        agent.host.run(
            *ip.add_argv(ip.AddressSettings(link="lo", address=address, prefix=32, broadcast="-")),
            timeout=change_timeout(agent),
        )


def _clean_up(agent: FloatingIP, address: str) -> None:
    """Remove label, routes and connections, as the parameters say. Errors are only logged: the address is gone."""
    if is_link_local(rtnetlink.pack_address(address)) and rtnetlink.places(address):
        # Labels and connections have no link: they also belong to the same address on another one.
        return
    if agent.param("lvs_ipv6_addrlabel"):
        _run_clean_up(agent, "label", ip.label_argv("del", address, agent.param("lvs_ipv6_addrlabel_value")))
    if agent.param("flush_routes"):
        _run_clean_up(agent, "routes", ip.flush_cache_argv(address))
    if agent.param("drop_connections"):
        try:
            done = agent.host.run(
                *conntrack.delete_argv(address), timeout=clean_up_timeout(agent), ok=conntrack.OK_CODES
            )
            reason = conntrack.deletion_error(done.rc, done.err)
        except CommandError as error:
            reason = str(error)
        if reason:
            agent.report.log(f"{address}: cannot delete its tracked connections: {reason}", warning=True)


def _run_clean_up(agent: FloatingIP, subject: str, argv: tuple[str, ...]) -> None:
    try:
        agent.host.run(*argv, timeout=clean_up_timeout(agent))
    except CommandError as error:
        agent.report.log(f"cannot clean up the {subject}: {error}", warning=True)


def change_timeout(agent: FloatingIP) -> float:
    """Return the seconds for a command that the action needs: all that are left, as a failed stop fences the node."""
    return max(agent.time_left(), 0.1)


def clean_up_timeout(agent: FloatingIP) -> float:
    """Return the seconds for a command without which the action succeeds too."""
    return min(ip.TIMEOUT, change_timeout(agent))
