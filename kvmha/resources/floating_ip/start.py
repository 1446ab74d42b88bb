"""Start an address: check its service, the link and duplicates, add it and announce it."""

from __future__ import annotations

from kvmha.host import CommandError, CommandFailed
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.networks import network_links
from kvmha.policy.networks.address_ranges import is_in_network
from kvmha.policy.networks.network_links import Address, Link
from kvmha.resources.floating_ip import announce, monitor, stop
from kvmha.tools.network import ip, rtnetlink

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.floating_ip import FloatingIP
    from kvmha.tools.network.neighbour import AddressOwner, ArpPort, NdpPort

POLL = 0.05
"""Seconds between two checks while waiting."""

NEGOTIATION = 5.0
"""Seconds that a network card has for its carrier after it was set up."""

# Seconds at the end of duplicate_wait in which the address is added, and for an answer that came meanwhile.
ADD_TIME = 0.003
LAST_CHECK = 0.0002

LATE_ANSWER = 0.115
"""Seconds for which a start still listens for another owner after it has added the address."""

# Seconds between two probes of the service, and seconds of the start that are kept if it does not answer.
SERVICE_POLL = 0.2
SERVICE_RESERVE = 5.0


def start_address(agent: FloatingIP) -> int:
    """Configure the address and return the exit code. Raises OcfError, and then leaves no address behind."""
    address = agent.ip
    earlier = agent.earlier_ip()
    if earlier:
        stop.remove_addresses(agent, [earlier])
    places = agent.places(address)
    if places:
        return _adopt_address(agent, places)
    link, prefix = choose_link(agent, address)
    _wait_for_service(agent)
    link = _bring_link_up(agent, link)
    # One port for all that follows: it keeps a late answer, and the kernel takes 10 ms and more to close one.
    port = _open_port(agent, link, address)
    try:
        seconds = min(agent.param("duplicate_wait") / 1000, agent.time_left(announce.ANNOUNCE_RESERVE))
        announce_at = agent.host.now() + seconds
        is_checked = _refuse_duplicate(agent, link, port, address, max(seconds - ADD_TIME, seconds / 2))
        wanted = _build_address(agent, link, address, prefix, is_checked=is_checked)
        return _add_address(agent, link, port, wanted, announce_at)
    finally:
        if port is not None:
            port.close()


def _open_port(agent: FloatingIP, link: Link, address: str) -> ArpPort | NdpPort | None:
    """Return a port on the link, or None: the address also works without a check and without announcements."""
    try:
        return announce.open_port(agent, link, address)
    except OSError as error:
        text = f"{address}: cannot look for a duplicate or announce it on {link.name}: {error}"
        agent.report.log(text, warning=True)
        return None


def _add_address(
    agent: FloatingIP, link: Link, port: ArpPort | NdpPort | None, wanted: ip.AddressSettings, announce_at: float
) -> int:
    address = wanted.address
    # Written first: if the start is interrupted after this, even a stop without parameters finds the address.
    _record_start(agent, link)
    agent.host.run(*ip.add_argv(wanted), timeout=stop.change_timeout(agent))
    try:
        _wait_until_usable(agent, link, address)
    except OcfError:
        _withdraw_address(agent, address)
        raise
    owner = _announce_and_listen(agent, link, port, address, announce_at) if port is not None else None
    if port is not None and owner is not None:
        _withdraw_address(agent, address)
        _hand_back(agent, port, address, owner)
        raise _duplicate_error(link, address, owner)
    _finish_start(agent, address)
    agent.report.log(f"added {wanted.address}/{wanted.prefix} to {link.name}")
    return codes.SUCCESS


def _announce_and_listen(
    agent: FloatingIP, link: Link, port: ArpPort | NdpPort, address: str, announce_at: float
) -> AddressOwner | None:
    """Announce a new address; return another machine that claims it before that or meanwhile, or None."""
    asks_owner = _checks_duplicates(agent)
    try:
        seconds = max(announce_at - agent.host.now(), LAST_CHECK)
        owner = announce.hear_other_owner(agent, link, port, address, seconds) if asks_owner else None
        if owner is not None:
            return owner
        deadline = agent.host.now() + LATE_ANSWER
        owner = announce.send_announcements(agent, link, port, address, agent.param("arp_count"), asks_owner=asks_owner)
        seconds = min(deadline - agent.host.now(), agent.time_left(announce.ANNOUNCE_RESERVE))
        if owner is None and asks_owner and seconds > 0:
            return announce.find_owner(agent, link, port, address, seconds)
    except OSError as error:
        agent.report.log(f"{address}: cannot announce it on {link.name}: {error}", warning=True)
        return None
    return owner


def _withdraw_address(agent: FloatingIP, address: str) -> None:
    for place in agent.places(address):
        stop.remove_address(agent, place)


def _hand_back(agent: FloatingIP, port: ArpPort | NdpPort, address: str, owner: AddressOwner) -> None:
    """Undo the announcements: the neighbours would send the owner's packets to this node until their entries age."""
    if owner.is_probe or not agent.param("arp_count"):
        return
    try:
        port.hand_back(address, owner)
    except OSError as error:
        agent.report.log(f"{address}: cannot tell the neighbours that {owner.who} has it: {error}", warning=True)


def _duplicate_error(link: Link, address: str, owner: AddressOwner) -> OcfError:
    return OcfError(codes.ERR_GENERIC, f"{address} on {link.name} is in use by another machine, {owner.who}")


def _adopt_address(agent: FloatingIP, places: tuple[Address, ...]) -> int:
    """Return the exit code of a start for an address that is here already, and announce it if it is well."""
    code, reason = monitor.judge_address(agent, places, agent.read_record())
    if code not in (codes.SUCCESS, codes.DEGRADED):
        agent.report.exit_reason(reason)
        return code
    _record_start(agent, agent.read_link(places[0].index))
    announce.announce_address(agent, places[0], agent.param("arp_count"))
    return codes.SUCCESS


def _record_start(agent: FloatingIP, link: Link) -> None:
    agent.update_record(started=f"{agent.host.now():.3f}", trouble="", **agent.describe_place(link))


def choose_link(agent: FloatingIP, text: str) -> tuple[Link, int]:
    """Return the link and prefix length: the parameters, or those of the smallest network with the address."""
    address = rtnetlink.pack_address(text) or b""
    nic = agent.nic
    prefix = agent.param("cidr_netmask")
    link = rtnetlink.link_named(nic) if nic else None
    if nic and link is None:
        raise OcfError(codes.ERR_GENERIC, f"no such link: nic={nic}")
    if link and prefix:
        return link, prefix
    candidates = []
    for neighbour in rtnetlink.addresses():
        other = rtnetlink.pack_address(neighbour.address) or b""
        is_alone = neighbour.prefix == 8 * len(other)
        if is_alone or not is_in_network(address, other, neighbour.prefix):
            continue
        if link is None or neighbour.index == link.index:
            carrier = rtnetlink.link(neighbour.index)
            is_cut = carrier is None or bool(network_links.why_link_cut(carrier, rtnetlink.below(carrier)))
            candidates.append((-neighbour.prefix, is_cut, neighbour.index))
    if not candidates:
        where = f"on nic={nic}" if nic else "on any link"
        raise OcfError(
            codes.ERR_GENERIC,
            f"ip={text}: no network for it {where} (set nic and cidr_netmask, or configure the network)",
        )
    length, _, index = min(candidates)
    return agent.read_link(index), prefix or -length


def _wait_for_service(agent: FloatingIP) -> None:
    """Wait until the service behind the address answers. Raises OcfError if it does not."""
    text = agent.param("start_probe")
    if not text:
        return
    from kvmha.policy.cluster.secret_names import hide_addresses
    from kvmha.tools.network import service_probe

    service = service_probe.parse(text)
    while True:
        reason = service_probe.probe_error(agent.host, service, max(agent.time_left(SERVICE_RESERVE), 0.1))
        if reason is None:
            return
        if agent.time_left(SERVICE_RESERVE) < SERVICE_POLL:
            raise OcfError(codes.ERR_GENERIC, f"start_probe={hide_addresses(text)} does not answer: {reason}")
        agent.host.sleep(SERVICE_POLL)


def _bring_link_up(agent: FloatingIP, link: Link) -> Link:
    """Set the link up, wait for its carrier, and return it. Raises OcfError without one, as on_link_down says."""
    grace = float(agent.param("link_grace"))
    if not link.is_up:
        try:
            agent.host.run(*ip.link_up_argv(link.name), timeout=stop.change_timeout(agent))
        except CommandFailed as error:
            raise OcfError(codes.ERR_GENERIC, f"{link.name}: cannot set the link up: {error}") from None
        grace = max(grace, NEGOTIATION)
        link = agent.read_link(link.index)
    if not agent.param("check_link_status"):
        return link
    deadline = agent.host.now() + min(grace, agent.time_left(SERVICE_RESERVE))
    reason = network_links.why_link_cut(link, rtnetlink.below(link))
    while reason and agent.host.now() < deadline:
        agent.host.sleep(POLL)
        link = agent.read_link(link.index)
        reason = network_links.why_link_cut(link, rtnetlink.below(link))
    if reason and agent.param("on_link_down") == "failed":
        raise OcfError(codes.ERR_GENERIC, f"{agent.ip}: would be unreachable: {reason}")
    if reason:
        agent.report.log(f"starting, although {reason}", warning=True)
    return link


def _refuse_duplicate(
    agent: FloatingIP, link: Link, port: ArpPort | NdpPort | None, address: str, seconds: float
) -> bool:
    """Raise OcfError if another machine has the address; tell whether that could be checked."""
    if not _checks_duplicates(agent):
        return True
    if port is None:
        return False
    try:
        owner = announce.find_owner(agent, link, port, address, seconds)
    except OSError as error:
        agent.report.log(f"{address}: cannot look for a duplicate on {link.name}: {error}", warning=True)
        return False
    if owner:
        raise _duplicate_error(link, address, owner)
    return True


def _checks_duplicates(agent: FloatingIP) -> bool:
    """Tell whether the parameters want a check for duplicates."""
    return bool(agent.param("duplicate_wait")) and not (":" in agent.ip and agent.param("nodad"))


def _build_address(agent: FloatingIP, link: Link, address: str, prefix: int, *, is_checked: bool) -> ip.AddressSettings:
    label = agent.param("iflabel")
    # IFNAMSIZ in linux/if.h: 15 characters and the final NUL.
    if label and len(f"{link.name}:{label}") > 15:
        raise OcfError(codes.ERR_CONFIGURED, f'label "{link.name}:{label}": more than 15 characters')
    return ip.AddressSettings(
        link=link.name,
        address=address,
        prefix=prefix,
        broadcast=agent.param("broadcast"),
        label=f"{link.name}:{label}" if label else "",
        metric=agent.param("metric"),
        has_prefix_route=not agent.param("noprefixroute"),
        preferred_lft=agent.param("preferred_lft"),
        is_unchecked=is_checked,
    )


def _wait_until_usable(agent: FloatingIP, link: Link, address: str) -> None:
    """Wait until the kernel has finished its duplicate detection. Raises OcfError."""
    while True:
        places = [place for place in agent.places(address) if place.index == link.index]
        if not places:
            raise OcfError(codes.ERR_GENERIC, f"{address} is not on {link.name} after it was added")
        if places[0].is_duplicate:
            reason = "is in use by another machine (duplicate address detection)"
            raise OcfError(codes.ERR_GENERIC, f"{address} on {link.name} {reason}")
        if not places[0].is_tentative:
            return
        if agent.time_left(announce.ANNOUNCE_RESERVE) < POLL:
            raise OcfError(
                codes.ERR_GENERIC,
                f"{address} on {link.name} is still tentative: duplicate address detection has not ended",
            )
        agent.host.sleep(POLL)


def _finish_start(agent: FloatingIP, address: str) -> None:
    """Set the address label, and remove the address from lo, as the parameters say."""
    if agent.param("lvs_ipv6_addrlabel"):
        argv = ip.label_argv("add", address, agent.param("lvs_ipv6_addrlabel_value"))
        try:
            # 2 is what ip(8) exits with where the kernel refuses, as for a label that is there already.
            agent.host.run(*argv, timeout=stop.clean_up_timeout(agent), ok=(0, 2))
        except CommandError as error:
            agent.report.log(f"{address}: cannot set its address label: {error}", warning=True)
    if agent.param("lvs_support"):
        for place in rtnetlink.places(address):
            if agent.is_parked(place):
                agent.host.run(*ip.delete_argv(place, "lo"), timeout=stop.change_timeout(agent), ok=None)
