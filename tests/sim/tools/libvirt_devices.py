"""The binding's calls that change a running guest's media, network interfaces, limits and first boot device."""

from __future__ import annotations

from tests.sim.tools import libvirt_addresses, libvirt_xml
from tests.sim.tools.libvirt import VIR, call, virDomain
from tests.sim.tools.libvirt_constants import libvirtError
from tests.sim.tools.qemu import Habits, monitor_command

TRAY_S = 5.0

QEMU_CONF = "/etc/libvirt/qemu.conf"


def _check_bridge(domain, interface):
    holder = libvirt_xml.parse("<domain><devices/></domain>")
    holder[0].append(interface)
    domain.daemon.check_devices(holder)


def plug_interface(domain, interface):
    _check_bridge(domain, interface)
    if libvirt_addresses.is_played(domain.definition):
        libvirt_addresses.plug(domain.definition, interface)
    aliases = domain.definition.findall("devices/interface/alias")
    number = max((int(alias.get("name").removeprefix("net")) + 1 for alias in aliases), default=0)
    libvirt_xml.ensure(interface, "alias", name=f"net{number}")


def release_interface(qemu, interface):
    keeps = qemu.name in qemu.world.part(Habits).keep_interfaces
    if qemu.is_executing and qemu.is_live and not keeps and interface in qemu.definition.find("devices"):
        qemu.definition.find("devices").remove(interface)
        qemu.observer.qemu_changed(qemu)


@call(virDomain, step=True)
def updateDeviceFlags(domain, xml, flags):
    qemu = domain.wait_for_job()
    new = libvirt_xml.parse(xml)
    if new.tag == "interface":
        old = qemu.definition.find(f"devices/interface/mac[@address='{new.find('mac').get('address')}']/..")
        _check_bridge(domain, new)
    else:
        target = libvirt_xml.find_target(new)
        old = qemu.definition.find(f"devices/disk/target[@dev='{target}']/..")
        domain.daemon.check_disk(new)
        is_locked = target in qemu.disks and qemu.name in qemu.world.part(Habits).lock_trays
        if is_locked and not flags & VIR.DOMAIN_DEVICE_MODIFY_FORCE:
            domain.world.wait_until(lambda: False, TRAY_S)
            raise libvirtError("OPERATION_FAILED", f"timed out waiting to open tray of '{target}'")
        if target in qemu.disks:
            qemu.disks.pop(target).image.close()
    old.attrib = new.attrib
    old[:] = list(new)
    if new.tag == "disk":
        qemu.add_disk(old)
    domain.write_status()
    return 0


def _set_numbers(holder, tag, numbers):
    """Set the numbers in a group, which has none that is 0, and is left out without any."""
    group = libvirt_xml.ensure(holder, tag)
    for name, number in numbers.items():
        libvirt_xml.remove_all(group, name)
        if number:
            libvirt_xml.ensure(group, name, str(number))
    if not len(group):
        holder.remove(group)


@call(virDomain, step=True)
def setBlockIoTune(domain, target, parameters, _flags):
    """Only the definition changes: a played guest has no rate."""
    disk = domain.wait_for_job().definition.find(f"devices/disk/target[@dev='{target}']/..")
    _set_numbers(disk, "iotune", parameters)
    domain.write_status()
    return 0


@call(virDomain, step=True)
def setSchedulerParametersFlags(domain, parameters, _flags):
    definition = domain.wait_for_job().definition
    files = domain.daemon.node.files
    if files.find(QEMU_CONF) and b"cgroup_controllers = []" in files.read(QEMU_CONF):
        raise libvirtError("OPERATION_INVALID", "cgroup CPU controller is not mounted")
    _set_numbers(definition, "cputune", {"quota": parameters["vcpu_quota"]})
    domain.write_status()
    return 0


@call(virDomain, step=True)
def setInterfaceParameters(domain, mac, parameters, _flags):
    """Only with the rates that the interface has, which repair tc's rules."""
    interface = domain.wait_for_job().definition.find(f"devices/interface/mac[@address='{mac}']/..")
    rates = {f"{rate.tag}.average": int(rate.get("average")) for rate in interface.findall("bandwidth/*")}
    assert rates == {name: rate for name, rate in parameters.items() if rate}
    return 0


@call(virDomain)
def interfaceAddresses(_domain, _source):
    """Guests send no frames."""
    return {}


@monitor_command("qom-get")
def get_boot_index(qemu, arguments):
    assert arguments["property"] == "bootindex"
    return qemu.boot_indexes.get(arguments["path"].rpartition("/")[2], -1)


@monitor_command("qom-set")
def set_boot_index(qemu, arguments):
    assert arguments["property"] == "bootindex"
    qemu.boot_indexes[arguments["path"].rpartition("/")[2]] = arguments["value"]
    return {}


@monitor_command("system_reset")
def reset(qemu, _arguments):
    assert qemu.run_state == "prelaunch"
    qemu.first_boot_device = next((alias for alias, index in qemu.boot_indexes.items() if index == 0), "")
    return {}
