"""The units of a simulated node: kvmha's own files, and what the distribution's say that matters here."""

from __future__ import annotations

import functools
import re
from pathlib import Path

from kvmha.tools.systemd import systemctl
from tests.sim.programs import NotPlayed
from tests.sim.system_calls import CHECKOUT, outside

STOCK = {
    "corosync.service": "Type=notify\nWantedBy=multi-user.target",
    "pacemaker.service": "After=corosync.service\nRequires=corosync.service\nKillMode=process\nRestart=on-failure\n"
    "RestartSec=1s\nTimeoutStartSec=60s\nTimeoutStopSec=30min\nWantedBy=multi-user.target",
    "corosync-qdevice.service": "After=corosync.service\nRequires=corosync.service\nWantedBy=multi-user.target",
    "sbd.service": "Before=pacemaker.service\nPartOf=corosync.service\nRequiredBy=corosync.service pacemaker.service",
    "libvirtd.service": "WantedBy=multi-user.target",
    "libvirt-guests.service": "WantedBy=multi-user.target",
    "systemd-logind.service": "WantedBy=multi-user.target",
    "nut-monitor.service": "WantedBy=multi-user.target",
    "libvirtd.socket": "WantedBy=sockets.target",
    "libvirtd-tcp.socket": "WantedBy=sockets.target",
    "libvirtd-tls.socket": "WantedBy=sockets.target",
    "multi-user.target": "Wants=sockets.target timers.target paths.target remote-fs.target",
    **dict.fromkeys(("sockets.target", "timers.target", "paths.target", "remote-fs.target"), ""),
}
"""None of them has a process: a daemon is a part of its node, or is not played at all."""

ENABLED = (
    "corosync.service", "pacemaker.service", "libvirtd.service", "systemd-logind.service", "libvirtd.socket",
    "libvirtd-tcp.socket",
)  # fmt: skip

LISTS = ("After", "Before", "Wants", "Requires", "Requisite", "PartOf", "WantedBy")

SUFFIXES = (".service", ".timer", ".socket", ".target", ".path", ".mount")


def complete_name(name):
    return name if name.endswith(SUFFIXES) else f"{name}.service"


def parse_settings(lines):
    """Return the values of each key; the sections do not matter."""
    settings = {}
    for key, equals, value in (line.partition("=") for line in lines if not line.startswith("#")):
        if equals:
            settings.setdefault(key, []).extend(value.split() if key in LISTS else [value])
    return settings


@functools.cache
def read_installed():
    """Return the settings of all units that a node has with the package, and which of the units are enabled."""
    with outside():
        texts = {path.name: path.read_text() for path in sorted(Path(CHECKOUT, "packaging/systemd").iterdir())}
        drop_in = Path(CHECKOUT, "cluster-templates/shared/systemd/pacemaker.conf").read_text()
    enabled = (*ENABLED, *systemctl.parse_preset(texts.pop("kvmha.preset")))
    texts = {**STOCK, "pacemaker.service": f"{STOCK['pacemaker.service']}\n{drop_in}", **texts}
    return {name: parse_settings(text.splitlines()) for name, text in texts.items()}, enabled


def parse_span(text):
    """Return the seconds of a setting; None for infinity."""
    seconds = float(text) if text.replace(".", "").isdecimal() else systemctl.parse_seconds(text)
    if seconds is None and text != "infinity":
        raise NotPlayed(f"systemd: the time span {text}")
    return seconds


class Unit:
    """A unit that is loaded."""

    def __init__(self, name, transient=None):
        # The settings of a unit that has no file of the package.
        self.name = name
        self.transient = transient
        self.state = "inactive"
        self.job = None
        self.main = None
        self.origin = None
        self.is_background = False
        """Whether a timer or a path unit has started it last."""
        self.was_skipped = False
        """Whether its ExecCondition= has ended its last run."""

    def __repr__(self):
        return f"<{self.name}: {self.state}>"

    def get_all(self, key):
        return (read_installed()[0][self.name] if self.transient is None else self.transient).get(key, ())

    def get(self, key, default=""):
        return (default, *self.get_all(key))[-1]

    def split_start(self):
        """Return the seconds of a sleep with which ExecStart= begins, and the command after it.

        The path unit waits in the place of that sleep: a world in which a process runs cannot be copied.
        """
        found = re.fullmatch(r"/bin/sh -c 'sleep (\d+) && exec (.*)'", self.get("ExecStart"))
        return (float(found[1]), found[2]) if found and self.transient is None else (0.0, self.get("ExecStart"))

    def is_after(self, other):
        return other.name in self.get_all("After") or self.name in other.get_all("Before")

    @property
    def is_on(self):
        return self.state not in ("inactive", "failed")
