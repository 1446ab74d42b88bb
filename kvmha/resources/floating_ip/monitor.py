"""Monitor an address. For a healthy one this takes one query to the kernel for each table."""

from __future__ import annotations

from kvmha.ocf import codes
from kvmha.policy.networks import network_links
from kvmha.tools.network import rtnetlink

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.networks.network_links import Address, Link
    from kvmha.resources.floating_ip import FloatingIP

POLL = 0.05
"""Seconds between two checks while waiting."""

TENTATIVE_LIMIT = 3.0
"""Seconds. The kernel's duplicate address detection takes one to two (RFC 4862, sections 5.1 and 5.4.2)."""

REPORT_RESERVE = 1.0
"""Seconds of a monitor that waiting may not use."""


def monitor_address(agent: FloatingIP, ip: str) -> int:
    """Return a monitor's exit code, and announce the address if that is due."""
    record = agent.read_record()
    places = agent.places(ip)
    if not places:
        return _monitor_absent(agent, ip)
    code, reason = judge_address(agent, places, record)
    if code in (codes.SUCCESS, codes.DEGRADED) and not agent.env.is_probe:
        if not record:
            # It was adopted. If its resource is deleted, Pacemaker has no parameters for the stop.
            agent.update_record(**agent.describe_place(agent.read_link(places[0].index)))
        _announce(agent, places[0], record)
    if reason:
        agent.report.exit_reason(reason)
    return code


def judge_address(agent: FloatingIP, places: tuple[Address, ...], record: dict[str, str]) -> tuple[int, str]:
    """Return the exit code for an address that is configured here, and the reason unless it is 0."""
    place = places[0]
    reason = _why_doubtful(places)
    if reason:
        return codes.ERR_GENERIC, reason
    link = agent.read_link(place.index)
    lower = rtnetlink.below(link)
    reason = _why_misplaced(agent, place, link, record)
    if reason:
        return codes.ERR_GENERIC, reason
    trouble = _trouble(agent, place, link, lower)
    if trouble:
        return _judge_trouble(agent, place, record, *trouble)
    if record.get("trouble"):
        _record_recovery(agent)
    if place.is_tentative:
        place = _wait_until_settled(agent, place)
        reason = _why_doubtful((place,))
        if reason or place.is_tentative:
            still = f"{place.address} on {link.name} is tentative: its duplicate address detection does not end"
            return codes.ERR_GENERIC, reason or still
    if agent.env.check_level >= 10 and not agent.env.is_probe:
        from kvmha.resources.floating_ip import announce

        owner = announce.find_other_owner(agent, place)
        if owner:
            # Defend it by one more announcement (RFC 5227, section 2.4).
            announce.announce_address(agent, place, 1)
            return _exit_code_of(agent.param("on_conflict")), f"{place.address}: another machine has it too: {owner}"
    remark = _remark(agent, place, link, lower)
    return (codes.DEGRADED, remark) if remark else (codes.SUCCESS, "")


def _monitor_absent(agent: FloatingIP, ip: str) -> int:
    """Return the exit code for an address that is not here; what this resource started earlier must be gone too."""
    earlier = agent.earlier_ip()
    earlier_namespace = agent.earlier_namespace()
    reason = _why_still_here(agent, earlier, "ip was changed") if earlier else None
    if not reason and earlier_namespace and agent.enter_namespace(earlier_namespace):
        reason = _why_still_here(agent, ip, f"it was started in network_namespace={earlier_namespace}")
    if reason:
        agent.report.exit_reason(reason)
        return codes.ERR_GENERIC
    return codes.NOT_RUNNING


def _why_still_here(agent: FloatingIP, ip: str, cause: str) -> str | None:
    for place in agent.places(ip):
        return f"{place.address}, which this resource started, is still on {rtnetlink.name_of(place.index)}: {cause}"
    return None


def _why_doubtful(places: tuple[Address, ...]) -> str | None:
    """Return why the node cannot or should not use the address, whatever the parameters say."""
    place = places[0]
    name = rtnetlink.name_of
    for other in places:
        if other.is_duplicate:
            return f"{other.address} on {name(other.index)} is in use by another machine (duplicate address detection)"
    if len(places) > 1:
        where = " and on ".join(f"{name(other.index)} with /{other.prefix}" for other in places[:4])
        return f"{place.address} is configured {len(places)} times: on {where}"
    return None


def _why_misplaced(agent: FloatingIP, place: Address, link: Link, record: dict[str, str]) -> str | None:
    """Return an error if the address is on another link than configured or started on; a renamed link is fine."""
    nic = agent.nic
    prefix = agent.param("cidr_netmask")
    # Without any parameter, as when the cluster has lost its record, the state file counts.
    is_same_nic = record.get("nic", "") == nic or not agent.param("ip")
    was_here = record.get("index") == str(link.index) and is_same_nic
    if nic and not was_here and not _is_named(link, nic):
        return f"{place.address} is on {link.name}, not on nic={nic}"
    # If nic was removed from the parameters since, the address may stay on its link.
    if not nic and record.get("index", "") not in ("", str(link.index)):
        return f"{place.address} is on {link.name}, but was started on {record.get('link')}"
    if prefix and place.prefix != prefix:
        return f"{place.address} on {link.name} has the prefix length {place.prefix}, not cidr_netmask={prefix}"
    return None


def _is_named(link: Link, nic: str) -> bool:
    return nic == link.name or nic in link.altnames


def _trouble(agent: FloatingIP, place: Address, link: Link, lower: tuple[Link, ...]) -> tuple[str, str] | None:
    """Return what keeps the address from the network: the parameter that judges it, and a message; None if nothing."""
    if agent.param("check_link_status"):
        cut = network_links.why_link_cut(link, lower)
        if cut:
            return "on_link_down", f"{place.address}: {cut}"
    if agent.param("check_gateway"):
        from kvmha.resources.floating_ip import announce

        silent = announce.gateway_error(agent, place)
        if silent:
            return "on_gateway_down", f"{place.address}: {silent}"
    return None


def _judge_trouble(
    agent: FloatingIP, place: Address, record: dict[str, str], policy: str, reason: str
) -> tuple[int, str]:
    """Return exit code and reason for a lost link or gateway: degraded within link_grace, then as the policy says."""
    code = _exit_code_of(agent.param(policy))
    grace = float(agent.param("link_grace"))
    if code != codes.ERR_GENERIC or not grace or agent.env.action == "start" or agent.env.is_probe:
        return code, reason
    now = agent.host.now()
    trouble_since = min(_parse_seconds(record.get("trouble", "")) or now, now)
    if not record.get("trouble"):
        agent.update_record(ip=agent.ip, trouble=f"{now:.3f}")
    deadline = trouble_since + grace
    if deadline > now + agent.env.interval:
        return codes.DEGRADED, f"{reason}, for {now - trouble_since:.0f} s; link_grace is {grace:.0f} s"
    # The next monitor would come too late, so this one waits for the end of link_grace.
    while agent.host.now() < deadline and agent.time_left(REPORT_RESERVE) > POLL:
        agent.host.sleep(POLL)
        link = agent.read_link(place.index)
        if _trouble(agent, place, link, rtnetlink.below(link)) is None:
            _record_recovery(agent)
            return codes.SUCCESS, ""
    return code, f"{reason}, for {agent.host.now() - trouble_since:.0f} s"


def _record_recovery(agent: FloatingIP) -> None:
    """Record that the link or gateway is back; the next monitors announce the address, as switches may have lost it."""
    agent.update_record(trouble="", started=f"{agent.host.now():.3f}")


def _wait_until_settled(agent: FloatingIP, place: Address) -> Address:
    """Return an IPv6 address once the kernel has finished its duplicate detection, or as it is when the time is up."""
    deadline = agent.host.now() + min(TENTATIVE_LIMIT, agent.time_left(REPORT_RESERVE))
    while place.is_tentative and not place.is_duplicate and agent.host.now() < deadline:
        agent.host.sleep(POLL)
        for current in rtnetlink.places(place.address):
            if current.index == place.index:
                place = current
    return place


def _remark(agent: FloatingIP, place: Address, link: Link, lower: tuple[Link, ...]) -> str | None:
    """Return what is wrong with an address that works, or None."""
    if agent.param("check_link_status") and agent.param("on_member_down") == "degraded":
        dead = network_links.dead_members(link, lower)
        if dead:
            return f"{place.address} works, but {dead[0]}"
    nic = agent.nic
    label = agent.param("iflabel")
    if nic and not _is_named(link, nic):
        return f"{place.address}: its link nic={nic} is called {link.name} now"
    if label and not place.label.endswith(f":{label}"):
        return f"{place.address} on {link.name} does not have iflabel={label}"
    return None


def _announce(agent: FloatingIP, place: Address, record: dict[str, str]) -> None:
    """Announce the address as arp_count_refresh says, and at least once for announce_time after a start."""
    count = agent.param("arp_count_refresh")
    started = _parse_seconds(record.get("started", ""))
    if started is not None and 0 <= agent.host.now() - started < agent.param("announce_time"):
        count = max(count, 1)
    if count:
        from kvmha.resources.floating_ip import announce

        announce.announce_address(agent, place, count)


def _exit_code_of(setting: str) -> int:
    return {"degraded": codes.DEGRADED, "running": codes.SUCCESS}.get(setting, codes.ERR_GENERIC)


def _parse_seconds(text: str) -> float | None:
    try:
        return float(text)
    except ValueError:
        return None
