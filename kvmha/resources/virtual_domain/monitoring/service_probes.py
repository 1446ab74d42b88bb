"""Ask a guest's service once: by its address, or by scripts.

Invariant: a probe that cannot be made says nothing about the service, and is never worse than degraded.
"""

from __future__ import annotations

import errno
import os

from kvmha.host import CommandError, CommandFailed, CommandMissing, CommandTimeout
from kvmha.ocf import codes
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.policy.guests.service_check import is_address, select_probes
from kvmha.record import Record
from kvmha.tools.linux import pressure

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain

ENVIRONMENT_PREFIXES = ("OCF_", "HA_", "PCMK_")
"""Prefixes of the environment variables that the scripts get."""

OWN_ERRORS = (
    errno.ENETUNREACH,
    errno.ENETDOWN,
    errno.EADDRNOTAVAIL,
    errno.EAFNOSUPPORT,
    errno.EPERM,
    errno.EACCES,
    errno.EMFILE,
    errno.ENFILE,
    errno.ENOBUFS,
)
"""Errors of connect(2) by which no packet has left for the guest."""

LOOKUP_SHARE = 0.5
"""Share of a probe's time for the address of its host."""


class Finding(Record):
    """An exit code, and the reason for it unless all is well."""

    code: int = codes.SUCCESS
    reason: str = ""
    detail: str = ""
    """Of a probe that has failed, the reason without the guest's name."""


def worse(first: Finding, second: Finding) -> Finding:
    """Return the worse of two findings; of equal ones the first."""
    order = (codes.SUCCESS, codes.DEGRADED, codes.ERR_GENERIC)
    return second if order.index(second.code) > order.index(first.code) else first


def list_probes(agent: VirtualDomain) -> tuple[str, ...]:
    """Return the address and the scripts that ask a guest's service."""
    return select_probes(agent.param("service_probe"), agent.param("monitor_scripts"))


def run_probes(agent: VirtualDomain, label: str, reserve: float) -> Finding:
    """Make the probes one after the other, up to the first that fails, and leave a reserve of the action's time."""
    worst = Finding()
    probes = list_probes(agent)
    for position, probe in enumerate(probes):
        share = max(agent.time_left(reserve) / (len(probes) - position), 0.1)
        worst = worse(worst, run_probe(agent, label, probe, share))
        if worst.code == codes.ERR_GENERIC:
            break
    return worst


def run_probe(agent: VirtualDomain, label: str, probe: str, seconds: float) -> Finding:
    """Make one probe; ``label`` names the guest in the reason."""
    is_own = is_address(probe) or probe == agent.param("service_probe")
    finding = _probe_address(agent, label, probe, seconds) if is_own else _run_script(agent, probe, seconds)
    return finding.replace(reason=f"{label}: {finding.detail}") if finding.detail else finding


def _probe_address(agent: VirtualDomain, label: str, probe: str, seconds: float) -> Finding:
    from kvmha.tools.network import service_probe

    shown = hide_addresses(probe)
    unasked = f"{label}: service not asked: {shown}"
    deadline = agent.host.now() + seconds
    try:
        service = service_probe.parse(probe)
    except ValueError:
        return Finding(code=codes.DEGRADED, reason=f"{unasked}: neither tcp://HOST:PORT nor http://HOST/PATH")
    try:
        addresses = service_probe.resolve(agent.host, service, seconds * LOOKUP_SHARE)
    except (CommandTimeout, OSError, ValueError):
        return Finding(code=codes.DEGRADED, reason=f"{unasked}: this node finds no address of {service.host}")
    findings = []
    for position, address in enumerate(addresses):
        share = max((deadline - agent.host.now()) / (len(addresses) - position), 0.1)
        failed = Finding(code=codes.ERR_GENERIC, detail=shown)
        try:
            error = service_probe.query(agent.host, service, share, address=address)
        except (CommandTimeout, OSError) as silence:
            findings.append(_judge_silence(agent, silence, failed, unasked))
        else:
            return Finding() if error is None else failed.replace(detail=f"{failed.detail}: {error}")
    # Of a name with several addresses, one that this node can reach counts.
    return next((each for each in findings if each.code == codes.ERR_GENERIC), findings[0])


def _judge_silence(agent: VirtualDomain, error: Exception, failed: Finding, unasked: str) -> Finding:
    if not isinstance(error, OSError) or error.errno is None:
        # Our timeout, or the socket's.
        return _excuse_if_short(agent, failed.replace(detail=f"{failed.detail}: no answer"))
    # The resolver's numbers are negative.
    if error.errno in OWN_ERRORS or error.errno < 0:
        return Finding(code=codes.DEGRADED, reason=f"{unasked}: {error.strerror}")
    return failed.replace(detail=f"{failed.detail}: {error.strerror}")


def _run_script(agent: VirtualDomain, script: str, seconds: float) -> Finding:
    failed = Finding(code=codes.ERR_GENERIC, detail=f"{script} ")
    if not script.startswith("/"):
        return Finding(code=codes.DEGRADED, reason=f'monitor_scripts="{script}" was not run: not an absolute path')
    try:
        agent.host.run(script, timeout=seconds, env=_script_environment(agent))
    except (CommandMissing, OSError) as error:
        problem = error.strerror if isinstance(error, OSError) else "no such program"
        return Finding(code=codes.DEGRADED, reason=f"monitor_scripts={script} cannot be run: {problem}")
    except CommandTimeout:
        return _excuse_if_short(agent, failed.replace(detail=f"{failed.detail}did not end within {seconds:.0f} s"))
    except CommandFailed as error:
        lines = [line for line in (error.done.err or error.done.out).splitlines() if line.strip()]
        if error.done.rc < 0:
            return _excuse_if_short(
                agent, failed.replace(detail=f"{failed.detail}was killed by signal {-error.done.rc}")
            )
        output = f": {lines[-1].strip()}" if lines else " and printed nothing"
        return failed.replace(detail=f"{failed.detail}exited with {error.done.rc}{output}")
    except CommandError as error:
        return failed.replace(detail=str(error))
    return Finding()


def _excuse_if_short(agent: VirtualDomain, failed: Finding) -> Finding:
    """Return the finding for a check without an answer: only degraded if the host itself is slow."""
    shortage = pressure.host_pressure(agent.host)
    return failed if shortage is None else Finding(code=codes.DEGRADED, detail=f"{failed.detail}, but {shortage}")


def _script_environment(agent: VirtualDomain) -> dict[str, str]:
    """Return the environment of a script: Pacemaker's own, as the scripts of ocf:heartbeat:VirtualDomain have it."""
    inherited = {name: value for name, value in os.environ.items() if name.startswith(ENVIRONMENT_PREFIXES)}
    named = {f"OCF_RESKEY_{name}": value for name, value in agent.env.params.items()}
    return {**inherited, **named, "OCF_RESOURCE_INSTANCE": agent.env.instance}
