"""The programs that ask libvirt for the product: virsh, virt-install, and the watch for a guest's shutdown."""

from __future__ import annotations

import sys
import uuid

from kvmha.tools.libvirt import guest_events, shutdown_watch
from kvmha.tools.libvirt.states import guest_state
from tests.sim.programs import PROGRAMS, Exit, NotPlayed, program
from tests.sim.tools import libvirt
from tests.sim.tools.libvirt_constants import libvirtError
from tests.sim.tools.qemu import running

MACHINE = """\
<domain type="kvm">
  <name>{name}</name>
  <uuid>{uuid}</uuid>
  <memory>{kib}</memory>
  <currentMemory>{kib}</currentMemory>
  <vcpu>{vcpus}</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <boot dev="hd"/>
  </os>
  <features>
    <acpi/>
    <apic/>
  </features>
  <cpu mode="host-passthrough"/>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <disk type="file" device="disk">
      <driver name="qemu"/>
      <source file="/dev/null"/>
      <target dev="vda" bus="virtio"/>
    </disk>
    <disk type="file" device="cdrom">
      <target dev="sda" bus="sata"/>
      <readonly/>
    </disk>
    <controller type="pci" model="pcie-root"/>{ports}{card}
    <channel type="unix">
      <source mode="bind"/>
      <target type="virtio" name="org.qemu.guest_agent.0"/>
    </channel>
    {screen}
  </devices>
</domain>
"""

CARD = """
    <interface type="bridge">
      <source bridge="{bridge}"/>
      <mac address="52:54:00:{mac}"/>
      <model type="virtio"/>
    </interface>"""

PORTS = 9
"""virt-install gives 14."""

SCREENS = {
    "vnc": '<graphics type="vnc" port="-1"/>',
    "vnc,listen=none": '<graphics type="vnc">\n      <listen type="none"/>\n    </graphics>',
}


@program("virt-install")
def virt_install(process):
    """Print a machine for Linux with BIOS, whatever the system is."""
    options = dict(zip(process.argv, process.argv[1:]))
    if "--cdrom" in options:
        # It knows no installer.
        return '<domain type="test"/>\n'
    if "--print-xml" not in process.argv or "--boot" in options or options.get("--tpm", "none") != "none":
        raise NotPlayed(" ".join(process.argv))
    drawn = process.world.draw(process, 19)
    bridge = options["--network"].partition("bridge=")[2]
    return MACHINE.format(
        name=options["--name"], uuid=uuid.UUID(bytes=drawn[:16], version=4), kib=int(options["--memory"]) * 1024,
        vcpus=options["--vcpus"], card=bridge and CARD.format(bridge=bridge, mac=drawn[16:].hex(":")),
        screen=SCREENS[options["--graphics"]], ports='\n    <controller type="pci" model="pcie-root-port"/>' * PORTS,
    )  # fmt: skip


def _describe_state(domain):
    seen = guest_state(*domain.state())
    return f"{seen.state.replace('shutoff', 'shut off')} ({seen.reason})\n"


COMMANDS = {
    "domstate": _describe_state,
    "resume": lambda domain: domain.resume(),
    "suspend": lambda domain: domain.suspend(),
    "start": lambda domain: domain.create(),
    "destroy": lambda domain: domain.destroy(),
    "shutdown": lambda domain: domain.shutdownFlags(libvirt.VIR.DOMAIN_SHUTDOWN_ACPI_POWER_BTN),
    "undefine": lambda domain: domain.undefineFlags(0),
    "autostart": lambda domain: domain.setAutostart(1),
    "domjobabort": lambda domain: domain.abortJob(),
    "backup-dumpxml": lambda domain: domain.backupGetXMLDesc(0),
    "dumpxml": lambda domain: domain.XMLDesc(0),
}

EVENTS = {
    "RESET": "event 'reboot' for domain '{}'",
    "SHUTDOWN": "event 'lifecycle' for domain '{}': Shutdown Finished after guest request",
    "STOP": "event 'lifecycle' for domain '{}': Stopped Shutdown",
}

KNOWN_OPTIONS = ("--quiet", "--reason", "--uuid", "--keep-nvram", "--keep-tpm")


@program("virsh")
def virsh(process):
    """Print what virsh does with --quiet."""
    words = [word for word in process.argv[1:] if word not in KNOWN_OPTIONS]
    values = {}
    for option in ("--connect", "--timeout"):
        if option in words:
            at = words.index(option)
            values[option] = words[at + 1]
            words = words[:at] + words[at + 2 :]
    if words == [guest_events.listen_argv("")[-1]]:
        return _print_events(process, values["--connect"])
    if any(word.startswith("-") for word in words):
        raise NotPlayed(" ".join(process.argv))
    try:
        return _run(process, libvirt.open(values.get("--connect", "qemu:///system")), *words)
    except libvirtError as error:
        raise Exit(1, f"error: {error}") from None


def _print_events(process, uri):
    """Print the resets and power-offs of a node's guests, until the connection ends."""
    try:
        connection = libvirt.open(uri)
    except libvirtError as error:
        raise Exit(1, f"error: {error}") from None
    node = connection.node
    starts = connection.daemon.starts
    heard = {each: len(each.events) for each in running(node)}
    print(guest_events.READY)

    def is_connected():
        return connection.daemon.is_running and connection.daemon.starts == starts and connection.daemon.hears(process)

    def list_news():
        return [each for each in {**heard, **dict.fromkeys(running(node))} if heard.get(each) != len(each.events)]

    while process.world.wait_until(lambda: list_news() or not is_connected()) and is_connected():
        for each in list_news():
            for event in each.events[heard.get(each, 0) :]:
                print(EVENTS[event].format(each.name))
            if each.end_reason == "shutdown":
                print(EVENTS["STOP"].format(each.name))
            heard[each] = len(each.events)
    raise Exit(1, f"error: Disconnected from {uri} due to end of file")


def _run(process, connection, command, name="", *arguments):
    if command == "list":
        active = connection.listAllDomains(libvirt.VIR.CONNECT_LIST_DOMAINS_ACTIVE)
        return "".join(f"{each.UUIDString() if '--uuid' in process.argv else each.name()}\n" for each in active)
    if command in ("define", "create"):
        (connection.defineXML if command == "define" else connection.createXML)(process.node.files.read(name).decode())
        return 0
    if command not in (*COMMANDS, "qemu-agent-command"):
        raise NotPlayed(" ".join(process.argv))
    domain = connection.lookupByUUIDString(name) if name.count("-") == 4 else connection.lookupByName(name)
    if command == "qemu-agent-command":
        return f"{sys.modules['libvirt_qemu'].qemuAgentCommand(domain, arguments[0], 5, 0)}\n"
    return COMMANDS[command](domain)


def python(process):
    """Run the one program that the product starts with its own interpreter."""
    if process.argv[1:3] != ("-I", shutdown_watch.__file__):
        raise NotPlayed(" ".join(process.argv))
    try:
        shutdown_watch.pause_after_shutdown(*process.argv[4:])
    except (libvirtError, ConnectionError) as error:
        shutdown_watch.tell(f"error {error}")


PROGRAMS[sys.executable] = python
