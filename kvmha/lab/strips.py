"""The two power strips of a rack: each is an snmpd, for the real fence_apc_snmp, and calls kvmha.lab.strip_outlets."""

from __future__ import annotations

from kvmha.host import Host
from kvmha.lab import emulators
from kvmha.lab.plan import COMMUNITY, STRIPS, LabPlan
from kvmha.lab.strip_outlets import TABLE

PORT = 161

# snmpd.conf(5). The script is named from snmpd's working folder: the line has no way to quote a path.
CONFIGURATION = """\
agentaddress udp:{address}:{port}
rwcommunity {community}
dontLogTCPWrappersConnects yes
pass_persist {table} ./outlets
"""

MODULES = "system_mib,pass_persist,vacm_conf"
"""All that snmpd loads: the others tell of this machine."""


def start(host: Host, plan: LabPlan) -> None:
    """Start the strips that do not run, and wait until they answer. Raises LabError."""
    for strip, address in STRIPS.items():
        folder = f"{plan.folder}/strip-{strip}"
        path = _configuration_path(plan, strip)
        log = f"{folder}/snmpd.log"
        if not emulators.processes(host, plan, path):
            host.write(path, CONFIGURATION.format(address=address, port=PORT, community=COMMUNITY, table=TABLE))
            emulators.write_callback(
                host, plan, f"{folder}/outlets", module="strip_outlets", name=strip, log=f"{plan.folder}/outlets.log"
            )
            environment = ("env", f"--chdir={folder}", "MIBS=", f"SNMP_PERSISTENT_DIR={folder}/state")
            emulators.start(host, plan, *environment, "snmpd", "-f", "-Lo", "-I", MODULES, "-C", "-c", path, log=log)
        emulators.wait_listening(host, plan, path, f"{address}:{PORT}", log=log)


def stop(host: Host, plan: LabPlan) -> None:
    """End the strips; it is fine if there are none."""
    for strip in STRIPS:
        emulators.stop(host, plan, _configuration_path(plan, strip))


def _configuration_path(plan: LabPlan, strip: str) -> str:
    return f"{plan.folder}/strip-{strip}/strip.conf"
