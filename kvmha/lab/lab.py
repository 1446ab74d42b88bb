"""A lab: a real cluster on one machine, brought up, broken, looked at, and removed without a trace.

Every operation may be repeated, and each can be undone. The plan is written before anything is made, and the mark
``up`` after everything is; a lab that has the one without the other was interrupted, and can only be removed.
"""

from __future__ import annotations

import json
import os
import shutil
from typing import Any

from kvmha.host import PATH, Completed, Host
from kvmha.lab import (
    bmc,
    guest,
    image,
    lab_libvirt,
    leftovers,
    mains,
    network,
    nodes,
    overlay,
    power,
    strips,
    uml,
    vagrant,
)
from kvmha.lab import kvmha_package as package_file
from kvmha.lab.host_requirements import (
    capacity_error,
    cluster_node_error,
    missing_commands_error,
    rack_error,
    vagrant_error,
)
from kvmha.lab.image import Progress
from kvmha.lab.lock import Lock
from kvmha.lab.node_base import NodeBase, write_node_base
from kvmha.lab.plan import (
    LINKS,
    SIZES,
    UML,
    VAGRANT,
    LabError,
    LabPlan,
    NodePlan,
    make_plan,
    name_error,
    state_folder,
)
from kvmha.record import plain
from kvmha.remedy import advise
from kvmha.store.decoding import from_plain
from kvmha.tools.qemu import qemu_process

LOCK_TIMEOUT_S = 5.0
BOOT_TIMEOUT_S = 120.0
OWN_KERNEL_BOOT_TIMEOUT_S = 300.0
"""With sbd, a node that boots waits before it joins, and the processors may be emulated."""


def load_plan(host: Host, name: str) -> LabPlan | None:
    """Return the plan of a lab that was made, or None. Raises LabError."""
    reason = name_error(name)
    if reason:
        raise LabError(f"--name: invalid name: {name!r} ({reason})")
    try:
        return from_plain(LabPlan, json.loads(host.read(f"{state_folder()}/{name}/plan.json")))
    except (FileNotFoundError, NotADirectoryError):
        return None
    except ValueError:
        # Written as a whole, it can only be of another version of kvmha.
        raise LabError(
            f"lab {name}: made by another version of kvmha", advise(f"kvmha lab down --name {name}", "removes it")
        ) from None


def find_lab(host: Host, name: str) -> Lab:
    """Return a lab that is up. Raises LabError if there is none of that name, or only half of one."""
    if reason := missing_commands_error(host):
        raise LabError(reason)
    plan = load_plan(host, name)
    if plan is None:
        raise LabError(f"no such lab: {name}", advise(f"kvmha lab up --name {name}", "makes it"))
    lab = Lab(host, plan)
    if not lab.is_up():
        # Raises LabError if another run is still making it.
        with lab._lock():
            raise LabError(
                f"lab {name}: incomplete, because an earlier run was interrupted",
                advise(f"kvmha lab down --name {name}", "removes it"),
            )
    return lab


def remove_lab(host: Host, name: str) -> None:
    """Remove the lab of that name, if it exists, and whatever there is of it. Raises LabError for no name of a lab."""
    if reason := missing_commands_error(host):
        raise LabError(reason)
    # The largest lab of that name has all that any lab of that name can have, whatever became of its plan.
    Lab(host, make_plan(name, nodes=max(SIZES), kernel=UML, nfs=True)).down()


class Lab:
    """One lab, by its plan; nothing is made or looked at until a method is called."""

    def __init__(self, host: Host, plan: LabPlan) -> None:
        self.host = host
        self.plan = plan

    # ----------------------------------------------------------- up and down

    def is_up(self) -> bool:
        """Tell whether the lab was brought up to the end."""
        return self.host.exists(f"{self.plan.folder}/up")

    def up(self, progress: Progress, *, package: str | None = None, bare: bool = False) -> None:
        """Bring the nodes up, each with its BMC, install kvmha in them and form a cluster that runs all guests.

        ``package`` is kvmha's Debian package, by default the newest that the checkout has built. With ``bare`` there
        are nodes and no cluster, and no package unless one is given. On a lab that is up what is missing is brought
        back: a node without power, a BMC that has gone, the cluster of a bare lab.

        If the nodes do not come up nothing is left; if no cluster comes of them, they stay and can be looked at.

        Raises LabError, CommandError.
        """
        if reason := missing_commands_error(self.host):
            raise LabError(reason)
        with self._lock():
            existing = load_plan(self.host, self.plan.name)
            if existing is None:
                self._create(progress, package, bare=bare)
            else:
                self._require_match(existing, package)
                self._start(progress)
            if not bare and not self.host.exists(f"{self.plan.folder}/formed"):
                # Its templates need libraries that no other verb does.
                from kvmha.lab import cluster_setup

                cluster_setup.form_cluster(self.host, self, progress)
                self.host.write(f"{self.plan.folder}/formed", "")

    def build_image(self, progress: Progress) -> image.Image:
        """Build what all labs of the suite stand on, if it is not there, and no lab. Raises LabError, CommandError."""
        if reason := missing_commands_error(self.host):
            raise LabError(reason)
        return self._ensure_images(progress)[0]

    def _ensure_images(self, progress: Progress) -> tuple[image.Image, guest.GuestFiles]:
        built = image.ensure_image(self.host, self.plan.suite, progress)
        if self.plan.kernel == UML and (reason := uml.uml_error(self.host, built)):
            raise LabError(reason)
        return built, guest.ensure_guest_files(self.host, built, progress)

    def _require_match(self, existing: LabPlan, package: str | None) -> None:
        """Raise LabError if the lab that is there cannot become the one that is asked for."""
        name = self.plan.name
        remedy = f"kvmha lab down --name {name} removes it"
        # Guests keep the cores that they were made with.
        if existing.with_cores(1) != self.plan.with_cores(1):
            kind = f"{len(existing.nodes)} nodes ({existing.kernel}) of {existing.suite}"
            kind += f" in a rack ({existing.rack})" if existing.rack else ""
            raise LabError(f"lab {name}: exists already, with {kind} ({remedy})")
        if not self.is_up():
            raise LabError(f"lab {name}: incomplete, because an earlier run was interrupted ({remedy})")
        installed = self.host.read(f"{self.plan.folder}/package")
        if package is not None and package_file.package_hash(package_file.find_package(package)) != installed:
            raise LabError(f"lab {name}: exists already, with another package than {package} ({remedy})")

    def _create(self, progress: Progress, package_path: str | None, *, bare: bool) -> None:
        try:
            package = package_file.find_package(package_path) if package_path is not None or not bare else None
            reason = cluster_node_error(self.host) or capacity_error(self.host, self.plan)
            if reason is None and self.plan.kernel == VAGRANT:
                reason = vagrant_error(self.host)
            if reason is None and self.plan.rack:
                reason = rack_error(self.host)
            if reason is None and leftovers.exist(self.host, self.plan):
                name = self.plan.name
                reason = f"lab {name}: processes of an earlier lab still run (kvmha lab down --name {name} ends them)"
            if reason:
                raise LabError(reason)
        except LabError:
            # There is nothing yet but the lock.
            shutil.rmtree(self.plan.folder)
            raise
        try:
            self.host.write(f"{self.plan.folder}/plan.json", json.dumps(plain(self.plan), indent=1))
            self.host.write(f"{self.plan.folder}/package", package_file.package_hash(package) if package else "")
            built, kit = self._ensure_images(progress)
            progress("nodes", f"installing {os.path.basename(package)}" if package else "preparing")
            is_vagrant = self.plan.kernel == VAGRANT
            # Machines install the package themselves, as hosts do.
            own = overlay.make_overlay(self.host, self.plan, built, kit, None if is_vagrant else package)
            write_node_base(self.host, self.plan, self._node_base(own, built, kit))
            if is_vagrant:
                self._create_machines(progress, own, built, kit, package)
            self._start(progress)
            if self.plan.drbd_modules:
                for node in self.plan.nodes:
                    self.run(node.name, "depmod", timeout=300.0)
            self.host.write(f"{self.plan.folder}/up", "")
        except BaseException:
            # Whatever it was, also an impatient ^C: what is half made is of no use to anyone.
            self._remove()
            raise

    def _create_machines(
        self, progress: Progress, own: str, built: image.Image, kit: guest.GuestFiles, package: str | None
    ) -> None:
        # Its templates need libraries that no other verb does.
        from kvmha.lab import vagrant_box, vagrant_site

        built_box = vagrant_box.ensure_box(self.host, self.plan.suite, progress)
        site = f"{self.plan.folder}/site"
        vagrant_site.write_site(self.host, self.plan, site, own, kvm=kit.kvm)
        if package:
            vagrant_site.add_package(self.host, built, site, package)
        vagrant_site.pack_site(site)
        if not kit.kvm:
            progress("note", vagrant.WITHOUT_KVM)
        network.make_lab_network(self.host, self.plan)
        lab_libvirt.start(self.host, self.plan)
        vagrant.make_machines(self.host, self.plan, built_box, kvm=kit.kvm, progress=progress)

    def _node_base(self, own: str, built: image.Image, kit: guest.GuestFiles) -> NodeBase:
        if self.plan.kernel == UML:
            # There is no KVM within User Mode Linux.
            return NodeBase(layers=(own, *uml.root_layers(built)), kvm=False, kernel=f"{built.uml}/linux.uml")
        return NodeBase(layers=(own, built.root), kvm=kit.kvm)

    def _start(self, progress: Progress) -> None:
        # It is gone after the machine itself was rebooted, and so are the nodes; their files are still there.
        network.make_lab_network(self.host, self.plan)
        if self.plan.kernel == VAGRANT:
            lab_libvirt.start(self.host, self.plan)
            if reason := vagrant.missing_machines_error(self.host, self.plan):
                raise LabError(reason)
            vagrant.start_quorum_device(self.host, self.plan)
        if self.plan.rack:
            strips.start(self.host, self.plan)
        progress("nodes", "booting " + ", ".join(node.name for node in self.plan.machines))
        for node in self.plan.machines:
            self.power(node.name, "on")
        for node in self.plan.machines:
            self.wait_booted(node.name)

    def down(self) -> None:
        """Remove the lab and all that belongs to it, however far it had come. It is fine if there is none."""
        if not self.host.exists(self.plan.folder) and not leftovers.exist(self.host, self.plan):
            image.remove_unfinished_builds(self.host)
            return
        with self._lock():
            self._remove()
        image.remove_unfinished_builds(self.host)

    def _remove(self) -> None:
        strips.stop(self.host, self.plan)
        for node in self.plan.nodes:
            bmc.stop(self.host, self.plan, node)
        for node in self.plan.machines:
            nodes.stop(self.host, self.plan, node)
        leftovers.remove(self.host, self.plan)
        shutil.rmtree(self.plan.folder, ignore_errors=True)

    def _lock(self) -> Lock:
        name = self.plan.name
        return Lock(
            self.host,
            f"{self.plan.folder}/lock",
            timeout_s=LOCK_TIMEOUT_S,
            busy_message=f"lab {name}: another run is changing it",
        )

    # --------------------------------------------------------------- looking

    def leader(self, name: str) -> int | None:
        """Return the process id, on this machine, of a node's first process; None if it has no power."""
        return nodes.leader(self.host, self.plan, self.plan.node(name))

    def status(self) -> dict[str, Any]:
        """Return what there is of the lab, as the values of a JSON document."""
        return {
            "name": self.plan.name,
            "suite": self.plan.suite,
            "kernel": self.plan.kernel,
            "is_up": self.is_up(),
            "is_formed": self.host.exists(f"{self.plan.folder}/formed"),
            "floating_ip": self.plan.floating_ip,
            "nodes": [self._node_status(node) for node in self.plan.nodes],
            "servers": [self._node_status(server) for server in self.plan.servers],
            "guests": [self._guest_status(planned.name) for planned in self.plan.guests],
        }

    def _node_status(self, node: NodePlan) -> dict[str, Any]:
        return {
            "name": node.name,
            "power": "on" if power.is_on(self.host, self.plan, node) else "off",
            "addresses": list(node.addresses),
            "cut_links": list(network.cut_links(self.host, node)),
            "bmc": node.bmc,
            "bmc_runs": bool(bmc.processes(self.host, self.plan, node)),
            "has_mains": mains.has_mains(self.host, self.plan, node),
        }

    def _guest_status(self, name: str) -> dict[str, Any]:
        planned = self.plan.guest(name)
        return {"name": name, "uuid": planned.uuid, "address": planned.address, "nodes": self.guest_nodes(name)}

    def guest_nodes(self, name: str) -> list[str]:
        """Return the nodes on which a guest's QEMU process exists, by its UUID."""
        wanted = self.plan.guest(name).uuid
        return [node.name for node in self.plan.nodes if wanted in self._guests_on(node)]

    def _guests_on(self, node: NodePlan) -> set[str]:
        """Return the UUIDs of the guests that have a QEMU process on a node."""
        if self.plan.has_kernels:
            command_lines = uml.qemu_processes(self.host, self.plan, node) if self.leader(node.name) is not None else []
        else:
            command_lines = [self.host.cmdline(pid) for pid in nodes.processes_in_network(self.host, node)]
        identities = (qemu_process.parse_cmdline(cmdline) for cmdline in command_lines)
        return {identity.uuid for identity in identities if identity is not None}

    # -------------------------------------------------------------- breaking

    def power(self, name: str, state: str) -> None:
        """Bring a node to "off" or "on", or through "cycle", as a finger on the switch would.

        A node that is "dead" is off, and its BMC cannot switch it on until it is given power here. With "unplug" the
        BMC goes too, as when a host loses its mains. Every other state but "off" brings that BMC back, and in
        a rack switches the node's outlets on.
        """
        node = self.plan.node(name)
        stays_off = state in ("dead", "unplug")
        if state != "off":
            power.set_dead(self.host, node, is_dead=stays_off)
        if state != "off" and self.plan.rack:
            power.set_mains(self.host, self.plan, node, is_on=state != "unplug")
        if state == "unplug":
            # First, or it could still confirm a fencing.
            bmc.stop(self.host, self.plan, node)
        power.switch_power(self.host, self.plan, node, "off" if stays_off else state)
        if state not in ("off", "unplug") and node in self.plan.nodes:
            bmc.start(self.host, self.plan, node)

    def wait_booted(self, name: str) -> None:
        """Wait until a node that was given power has started all that it starts at boot. Raises CommandError."""
        timeout = OWN_KERNEL_BOOT_TIMEOUT_S if self.plan.has_kernels else BOOT_TIMEOUT_S
        nodes.wait_booted(self.host, self.plan, self.plan.node(name), timeout=timeout)

    def cut(self, name: str, link: int | None = None) -> None:
        """Cut one link of a node, or all but the management network."""
        network.cut(self.host, self.plan, self.plan.node(name), LINKS if link is None else (link,))

    def heal(self, name: str) -> None:
        """Join all links of a node again."""
        network.heal(self.host, self.plan, self.plan.node(name))

    # ------------------------------------------------------ working in nodes

    def run(
        self,
        name: str,
        *argv: str,
        timeout: float,
        ok: tuple[int, ...] | None = (0,),
        given: str = "",
        env: dict[str, str] | None = None,
    ) -> Completed:
        """Run a command in a node as Host.run does on the machine. Raises LabError if the node has no power."""
        command = self.enter_argv(name, *argv)
        return self.host.run(*command, timeout=timeout, ok=ok, given=given, env={"HOME": "/root", **(env or {})})

    def write_file(self, name: str, path: str, text: str, *, mode: int = 0o644) -> None:
        """Write a file in a node that has power."""
        script = 'mkdir -p "${1%/*}" && cat > "$1.new" && chmod "$2" "$1.new" && mv "$1.new" "$1"'
        self.run(name, "sh", "-c", script, "kvmha-lab", path, f"{mode:o}", timeout=30.0, given=text)

    def shell(self, name: str, *argv: str) -> int:
        """Run a command, or a shell, in a node on the caller's terminal; return its exit code."""
        command = self.enter_argv(name, *(argv or ("bash", "--login")))
        return self.host.run_interactive(*command, env={"HOME": "/root", "PATH": ":".join(PATH)})

    def console(self, name: str) -> int:
        """Join the caller's terminal with a guest's serial console; return the exit code. Raises LabError."""
        where = self.guest_nodes(name)
        if not where:
            raise LabError(f"{name}: not running on any node of the lab {self.plan.name}")
        return self.shell(where[0], "virsh", "console", name, "--force")

    def enter_argv(self, name: str, *argv: str) -> tuple[str, ...]:
        """Return the command that runs a command in a node. Raises LabError if the node has no power."""
        pid = self.leader(name)
        if pid is None:
            raise LabError(
                f"{name}: powered off", advise(f"kvmha lab power --name {self.plan.name} {name} on", "switches it on")
            )
        return nodes.enter_argv(self.plan, self.plan.node(name), pid, argv)
