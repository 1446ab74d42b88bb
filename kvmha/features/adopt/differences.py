"""Where a parameter deliberately has another meaning than in the shell agent.

``adopt`` prints the rows that concern a resource, and the manual's tables are made from them. tests/shell_agents runs
both agents: a difference there needs a row here, and each row needs a story there.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from kvmha.record import Record

Concern = Callable[[Mapping[str, str]], bool]

SHELL_TRUE = ("yes", "true", "1", "YES", "TRUE", "True", "ja", "on", "ON")
"""The only spellings that a shell agent takes for true (ocf_is_true in resource-agents 4.12)."""

AUTOSET = ("autoset_utilization_cpu", "autoset_utilization_host_memory", "autoset_utilization_hv_memory")
VERSIONS = ("require_drbd_module_version_ge", "require_drbd_module_version_lt")


class Difference(Record):
    """One row of the table."""

    parameters: tuple[str, ...]
    text: str
    """What kvmha's agent does, and after a semicolon what the shell agent does, unless that is the opposite."""
    concerns: Concern
    """Tells by the shell agent's parameters whether a resource may meet it."""

    @property
    def note(self) -> str:
        """The line that ``adopt`` prints."""
        return f"{', '.join(self.parameters)}: {self.text}"


def name_differences(shell_agent: str, params: Mapping[str, str]) -> list[str]:
    """Return a line for each difference that concerns a resource of a shell agent."""
    return [row.note for row in DIFFERENCES[shell_agent] if row.concerns(params)]


def _always(_params: Mapping[str, str]) -> bool:
    return True


def _if_set(*names: str) -> Concern:
    return lambda params: any(params.get(name, "") not in ("", "0") for name in names)


def _if_true(*names: str) -> Concern:
    return lambda params: any(params.get(name) in SHELL_TRUE for name in names)


def _if_matches(name: str, pattern: str) -> Concern:
    return lambda params: re.search(pattern, params.get(name, "")) is not None


def _is_ipv6(params: Mapping[str, str]) -> bool:
    return ":" in params.get("ip", "")


_GUEST = (
    Difference(
        parameters=("config",),
        text="a running guest is found without the file, and a start keeps a persistent domain; "
        "the shell agent undefines it",
        concerns=_always,
    ),
    Difference(
        parameters=("on_paused", "on_ioerror"),
        text="a paused guest is degraded, where the shell agent calls it healthy; from its next start on, an error "
        "of a disk pauses it until the storage works",
        concerns=_always,
    ),
    Difference(
        parameters=("hypervisor",),
        text="only qemu:///system or qemu:///session",
        concerns=_if_matches("hypervisor", r"^(?!qemu:///(system|session)$)."),
    ),
    Difference(
        parameters=AUTOSET,
        text="off by default, and written only at a start or migration",
        concerns=lambda params: any(params.get(name, "true") in SHELL_TRUE for name in AUTOSET),
    ),
    Difference(
        parameters=("monitor_scripts",),
        text="only monitors of depth 20 run them, a start does not wait for them, and only a lasting "
        "failure after boot_timeout restarts the guest",
        concerns=_if_set("monitor_scripts"),
    ),
    Difference(
        parameters=("shutdown_mode",),
        text="the modes are tried in order, then ACPI; the shell agent ignores them",
        concerns=_if_set("shutdown_mode"),
    ),
    Difference(
        parameters=("save_config_on_stop", "sync_config_on_stop"),
        text="a change is saved at a stop or migration, so a crash of the node loses it; "
        "the shell agent saves at each monitor, and loses an edit in a migration",
        concerns=_if_true("save_config_on_stop", "sync_config_on_stop"),
    ),
    Difference(
        parameters=("snapshot",),
        text="a start fails if the folder is missing, or the state is another guest's",
        concerns=_if_set("snapshot"),
    ),
    Difference(
        parameters=("backingfile",),
        text="the image is config with the suffix .qcow2; the shell agent cuts the path at its first dot",
        concerns=lambda params: bool(params.get("backingfile")) and params.get("config", "").count(".") > 1,
    ),
    Difference(
        parameters=("migration_transport",),
        text="only ssh, tls or tcp",
        concerns=_if_matches("migration_transport", r"^(?!(ssh|tls|tcp)$)."),
    ),
    Difference(
        parameters=("migration_downtime",),
        text="a migration begins with a part of it; the shell agent allows all after two seconds",
        concerns=_if_set("migration_downtime"),
    ),
    Difference(
        parameters=("migration_schedule",),
        text="a guest that writes faster than it migrates is throttled, unless this is gentle",
        concerns=lambda params: any(name.startswith(("migrat", "remoteuri")) for name in params),
    ),
    Difference(
        parameters=("migrateuri",),
        text="a name such as %n-ib gets no migration_network_suffix",
        concerns=lambda params: bool(
            params.get("migration_network_suffix") and re.search(r"%n[\w-]", " ".join(params.values()))
        ),
    ),
    Difference(
        parameters=("migrate_options",),
        text="options that set the guest's identity, the target or a time limit are refused",
        concerns=_if_set("migrate_options"),
    ),
)

_ADDRESS = (
    Difference(
        parameters=("ip",),
        text="a start fails if another machine has the address, and a stop removes it from every interface",
        concerns=_always,
    ),
    Difference(
        parameters=("check_link_status",),
        text="an address fails when its interface, or one below it, has no carrier",
        concerns=lambda params: params.get("check_link_status", "true") in SHELL_TRUE,
    ),
    Difference(
        parameters=("broadcast",),
        text="the default follows from the prefix, and - means none; the shell agent copies the interface's",
        concerns=lambda params: not _is_ipv6(params) and params.get("broadcast", "") in ("", "-"),
    ),
    Difference(
        parameters=("lvs_support",),
        text="a stop always puts the address on lo; the shell agent only if it was there before",
        concerns=_if_true("lvs_support"),
    ),
    Difference(
        parameters=("arp_count", "arp_interval"),
        text="by default 3 announcements, 50 ms apart, and one in each monitor of the first minute",
        concerns=_always,
    ),
    Difference(
        parameters=("arp_count_refresh",),
        text="also announces an IPv6 address",
        concerns=lambda params: _is_ipv6(params) and _if_set("arp_count_refresh")(params),
    ),
    Difference(
        parameters=("lvs_ipv6_addrlabel",),
        text="adopt turns it on, so the address is not chosen as a source; Debian 12's shell agent has it off",
        concerns=lambda params: _is_ipv6(params) and "lvs_ipv6_addrlabel" not in params,
    ),
)

_REPLICA = (
    Difference(
        parameters=("drbdconf",),
        text="the monitor works without a readable file",
        concerns=_if_set("drbdconf"),
    ),
    Difference(
        parameters=("adjust_master_score",),
        text="no score is above DRBD's own, and a replica whose peer may have newer data gets none",
        concerns=_always,
    ),
    Difference(
        parameters=("wfc_timeout",),
        text="0 does not wait; the shell agent waits without end",
        concerns=_if_matches("wfc_timeout", r"^0+$"),
    ),
    Difference(
        parameters=VERSIONS,
        text="another version fails a start, but no monitor",
        concerns=_if_set(*VERSIONS),
    ),
)

DIFFERENCES = {"ocf:heartbeat:VirtualDomain": _GUEST, "ocf:heartbeat:IPaddr2": _ADDRESS, "ocf:linbit:drbd": _REPLICA}
"""The rows, by shell agent."""
