"""apt and dpkg as an update uses them. Packages have no dependencies here."""

from __future__ import annotations

import sys

from kvmha.policy.hosts.program_version import parse_version
from tests.sim.programs import Exit, NotPlayed, installed, program
from tests.sim.tools.sh import parse_options
from tests.sim.tools.systemd import Systemd

KERNEL = "linux-image-amd64"

AT_FIRST = {KERNEL: "6.1.0", "pacemaker": "2.1.5", "tzdata": "1"}

FEATURE_SETS = {"2.1.5": "3.16.2", "2.1.5-1": "3.16.2", "2.1.7": "3.19.0"}
"""By Pacemaker's version."""

UNPACK_S = CONFIGURE_S = 2.0

INSTALLED = "installed"
UNPACKED = "unpacked"
FAILED = "half-configured"


class Archive:
    """What the distribution offers to all nodes."""

    def __init__(self, _world):
        self.versions = dict(AT_FIRST)
        self.is_away = False
        self.broken = []
        """Name and version of the packages whose configuration fails."""


@installed
class Packages:
    """What a node has installed, and what its lists offer."""

    def __init__(self, node):
        self.node = node
        self.versions = dict(AT_FIRST)
        self.lists = dict(AT_FIRST)
        self.states = dict.fromkeys(AT_FIRST, INSTALLED)
        node.files.put("/var/lib/dpkg/status", "")
        node.files.put(f"/boot/vmlinuz-{AT_FIRST[KERNEL]}", "kernel")

    def list_newer(self):
        return [
            name for name, old in sorted(self.versions.items()) if parse_version(self.lists[name]) > parse_version(old)
        ]

    def list_pending(self):
        return [name for name, state in sorted(self.states.items()) if state != INSTALLED]

    def _work(self, words, seconds):
        world = self.node.world
        if world.step(f"dpkg: {words}"):
            raise Exit(100, "E: Sub-process /usr/bin/dpkg returned an error code (2)")
        world.sleep(seconds)
        world.changed()

    def unpack(self, name):
        self._work(f"unpack {name}", UNPACK_S)
        self.versions[name] = self.lists[name]
        self.states[name] = UNPACKED
        if name == KERNEL:
            self.node.files.put(f"/boot/vmlinuz-{self.versions[name]}", "kernel")

    def configure_pending(self):
        """Configure what is unpacked, and tell whether all of it could be."""
        for name in self.list_pending():
            self._work(f"configure {name}", CONFIGURE_S)
            is_broken = (name, self.versions[name]) in self.node.world.part(Archive).broken
            self.states[name] = FAILED if is_broken else INSTALLED
            systemd = self.node.part(Systemd)
            unit = f"{name}.service"
            # deb-systemd-invoke(1) starts a package's service, also one that was stopped.
            if unit in systemd.enabled and unit not in systemd.masked and not is_broken:
                systemd.start(unit)
        if failed := self.list_pending():
            print("Errors were encountered while processing:", *failed, sep="\n ", file=sys.stderr)
        return not failed


@program("apt-get")
def apt_get(process):
    options, (verb,) = parse_options(process, "quiet yes o= simulate fix-broken,f no-remove with-new-pkgs ignore-hold")
    packages = process.node.part(Packages)
    archive = process.world.part(Archive)
    if verb == "update":
        if archive.is_away:
            raise Exit(100, "E: Failed to fetch the lists\nE: Some index files failed to download.")
        packages.lists = dict(archive.versions)
        return 0
    if verb not in ("upgrade", "dist-upgrade"):
        raise NotPlayed(f"apt-get {verb}")
    newer = packages.list_newer()
    print(f"{len(newer)} upgraded, 0 newly installed, 0 to remove and 0 not upgraded.")
    if "simulate" in options:
        return "".join(
            f"Inst {name} [{packages.versions[name]}] ({packages.lists[name]} stable [all])\n" for name in newer
        )
    for name in newer:
        packages.unpack(name)
    if not packages.configure_pending():
        raise Exit(100, "E: Sub-process /usr/bin/dpkg returned an error code (1)")
    return 0


@program("dpkg")
def dpkg(process):
    if (
        not {"configure", "pending"}
        <= parse_options(process, "force-confdef force-confold configure pending")[0].keys()
    ):
        raise NotPlayed(" ".join(process.argv))
    return int(not process.node.part(Packages).configure_pending())


@program("dpkg-query")
def dpkg_query(process):
    options, names = parse_options(process, "show showformat=")
    packages = process.node.part(Packages)
    if options["showformat"] == "${Conffiles}" and names == ["corosync"]:
        return 0
    if options["showformat"] != "${db:Status-Status} ${binary:Package} ${Version}\\n" or names:
        raise NotPlayed(" ".join(process.argv))
    return "".join(f"{packages.states[name]} {name} {version}\n" for name, version in sorted(packages.versions.items()))


@program("pacemakerd")
def pacemakerd(process):
    if process.argv[1:] != ("--features",):
        raise NotPlayed(" ".join(process.argv))
    version = process.node.part(Packages).versions["pacemaker"]
    return f"Pacemaker {version} (Build: a3f44794f94)\n Supporting v{FEATURE_SETS[version]}: systemd\n"
