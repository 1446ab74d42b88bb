"""What KubeVirt gets of a definition, and what is named because it has no field for it."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from kvmha.tools.kubevirt import domain, manifests, parts

LINUX = """<domain type='kvm'>
  <name>web1</name>
  <uuid>4dea22b3-1d52-d8f3-2516-782e98ab3fa0</uuid>
  <metadata><x/></metadata>
  <memory unit='KiB'>4194304</memory>
  <currentMemory unit='KiB'>4194304</currentMemory>
  <vcpu placement='static'>4</vcpu>
  <cputune><vcpupin vcpu='0' cpuset='1'/></cputune>
  <os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type><boot dev='hd'/><boot dev='network'/></os>
  <features><acpi/><apic/><vmport state='off'/></features>
  <cpu mode='host-passthrough' check='none' migratable='on'/>
  <clock offset='utc'><timer name='rtc' tickpolicy='catchup'/><timer name='hpet' present='no'/></clock>
  <on_poweroff>destroy</on_poweroff>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none' io='native' discard='unmap'/>
      <source dev='/dev/san1'/><target dev='vda' bus='virtio'/>
      <iotune><read_bytes_sec>1</read_bytes_sec></iotune><address type='pci'/>
    </disk>
    <disk type='file' device='cdrom'><target dev='sda' bus='sata'/><readonly/></disk>
    <controller type='usb' index='0' model='qemu-xhci' ports='15'/>
    <interface type='bridge'>
      <mac address='52:54:00:6b:00:51'/><source bridge='br0'/><model type='virtio'/><target dev='vnet0'/>
    </interface>
    <interface type='direct'><source dev='eth3' mode='bridge'/></interface>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <channel type='unix'><target type='virtio' name='org.example.0'/></channel>
    <input type='tablet' bus='usb'/><input type='mouse' bus='ps2'/>
    <graphics type='vnc' port='-1'/>
    <hostdev mode='subsystem' type='pci'><source><address domain='0x0000'/></source></hostdev>
    <memballoon model='virtio'/>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <watchdog model='i6300esb' action='reset'/>
  </devices>
</domain>"""

WINDOWS = """<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>Win_1</name>
  <memory unit='GiB'>16</memory>
  <currentMemory unit='GiB'>8</currentMemory>
  <memoryBacking><hugepages/><source type='memfd'/></memoryBacking>
  <vcpu>4</vcpu>
  <os firmware='efi'>
    <type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>
    <firmware><feature enabled='yes' name='secure-boot'/></firmware>
    <loader readonly='yes' secure='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader>
    <nvram>/var/lib/libvirt/qemu/nvram/Win_1.fd</nvram>
  </os>
  <features>
    <acpi/><smm state='on'/><kvm><hidden state='on'/></kvm>
    <hyperv mode='custom'>
      <relaxed state='on'/><spinlocks state='on' retries='8191'/><avic state='on'/>
      <stimer state='on'><direct state='on'/></stimer><vendor_id state='on' value='KVM Hv'/>
    </hyperv>
  </features>
  <cpu mode='custom' match='exact'>
    <model fallback='allow'>Skylake-Server</model>
    <topology sockets='1' dies='1' cores='2' threads='2'/><feature policy='disable' name='hle'/>
    <numa><cell id='0' cpus='0-3' memory='8' unit='GiB'/></numa>
  </cpu>
  <clock offset='localtime'><timer name='hypervclock' present='yes'/><timer name='tsc' mode='native'/></clock>
  <devices>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw'/><source protocol='rbd' name='pool/img'/><target dev='hda' bus='ide'/>
      <boot order='1'/><serial>A1</serial>
    </disk>
    <interface type='network'>
      <source network='Default_Net'/><model type='e1000e'/><vlan><tag id='4'/></vlan>
    </interface>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm><sound model='ich9'/><memballoon model='none'/>
  </devices>
  <qemu:commandline><qemu:arg value='-s'/></qemu:commandline>
</domain>"""

LIMITS = manifests.GuestLimits(
    may_migrate=True, may_throttle=True, may_postcopy=False, bandwidth_mib=100, migration_timeout_s=600,
    shutdown_timeout_s=120,
)  # fmt: skip


def convert(xml=LINUX, name="web1", memory_mib=4096):
    return domain.convert(xml, name=name, memory_mib=memory_mib, vcpus=4)


def test_a_linux_guest_keeps_its_machine_disk_and_address():
    spec = convert().spec
    assert spec["domain"]["cpu"] == {"sockets": 4, "model": "host-passthrough"}
    assert spec["domain"]["memory"] == {"guest": "4096Mi"}
    assert spec["domain"]["firmware"] == {"uuid": "4dea22b3-1d52-d8f3-2516-782e98ab3fa0"}
    assert spec["domain"]["clock"]["timer"] == {"rtc": {"tickPolicy": "catchup"}, "hpet": {"present": False}}
    assert spec["domain"]["devices"] == {
        "autoattachPodInterface": False,
        "disks": [{"name": "vda", "disk": {"bus": "virtio"}, "bootOrder": 1, "cache": "none", "io": "native"}],
        "interfaces": [
            {"name": "net0", "bridge": {}, "bootOrder": 2, "macAddress": "52:54:00:6b:00:51", "model": "virtio"}
        ],
        "inputs": [{"name": "tablet", "type": "tablet", "bus": "usb"}],
        "rng": {},
        "watchdog": {"name": "watchdog", "i6300esb": {"action": "reset"}},
    }
    assert spec["networks"] == [{"name": "net0", "multus": {"networkName": "br0"}}]
    assert spec["volumes"] == [{"name": "vda", "dataVolume": {"name": "web1-vda"}}]


def test_what_kubevirt_has_not_is_named():
    assert convert().notes == (
        "disk vda iotune (read_bytes_sec): left out",
        "interface net0: needs the NetworkAttachmentDefinition br0 (here: bridge br0)",
        "disk type=file device=cdrom (target, readonly): left out",
        "interface type=direct (source): left out",
        "channel type=unix (target): left out",
        "hostdev mode=subsystem type=pci (source): left out",
        "cputune (vcpupin): left out",
    )


def test_a_windows_guest_keeps_firmware_and_hyperv():
    converted = convert(WINDOWS, "win-1", 8192)
    machine = converted.spec["domain"]
    assert machine["cpu"] == {
        "sockets": 1, "cores": 2, "threads": 2, "model": "Skylake-Server",
        "features": [{"name": "hle", "policy": "disable"}],
    }  # fmt: skip
    assert machine["memory"] == {"guest": "8192Mi", "hugepages": {"pageSize": "2Mi"}}
    assert machine["firmware"] == {"bootloader": {"efi": {"secureBoot": True, "persistent": True}}}
    assert machine["features"]["smm"] == {"enabled": True}
    assert machine["features"]["hyperv"]["spinlocks"] == {"enabled": True, "spinlocks": 8191}
    assert machine["features"]["hyperv"]["synictimer"] == {"enabled": True, "direct": {"enabled": True}}
    assert machine["devices"]["disks"] == [{"name": "hda", "disk": {"bus": "sata"}, "bootOrder": 1, "serial": "A1"}]
    assert machine["devices"]["autoattachMemBalloon"] is False
    assert converted.notes == (
        "memory 16 GiB: the guest gets its currentMemory, 8192 MiB",
        "cpu numa (cell): left out",
        "memoryBacking source type=memfd: left out",
        "clock offset=localtime: UTC instead (domain.clock.timezone sets another time)",
        "clock timer name=tsc mode=native: left out",
        "features hyperv avic state=on: left out",
        "machine pc-i440fx-7.2: becomes q35, in which network interfaces may get other names",
        "nvram: the firmware's settings are not taken along, and start from their defaults",
        "disk hda: on sata instead of ide",
        "disk hda: rbd/pool/img: upload it yourself, to the data volume win-1-hda",
        "interface net0: needs the NetworkAttachmentDefinition default-net-vlan-4 (here: network Default_Net, VLAN 4)",
        "tpm: begins empty; have the recovery keys of encrypted disks at hand",
        "its UEFI variables and TPM last only with KubeVirt's feature gate VMPersistentState",
        "commandline (arg): left out",
    )


def with_devices(devices, system="<os/>"):
    return convert(f"<domain><name>a</name>{system}<devices>{devices}</devices></domain>")


def disk(inner="", source="", target="dev='vda' bus='virtio'"):
    return f"<disk><source file='/a'>{source}</source><target {target}/>{inner}</disk>"


LUKS = "<encryption format='luks'><secret type='passphrase' uuid='6f1c'/></encryption>"


@pytest.mark.parametrize(
    ("device", "note"),
    [
        (disk(source=LUKS), "disk vda: its encryption is left out"),
        (disk(LUKS), "upload it yourself, to the data volume web1-vda, as the guest sees it through its encryption"),
        (disk(source="<slices><slice type='storage' offset='512' size='512'/></slices>"), "through its slice"),
        (disk(source="<reservations managed='yes'/>"), "disk vda source reservations managed=yes: left out"),
        (disk(target="dev='sda' bus='sd'"), "disk sda: on virtio instead of sd"),
        (disk(target="dev='hda'"), "disk hda: on sata instead of ide"),
        (disk(target="dev='sda' bus='usb' removable='on'"), "disk sda target removable=on: left out"),
        ("<tpm model='tpm-tis'><backend type='passthrough'/></tpm>", "tpm passthrough: becomes an emulated TPM 2.0"),
        ("<serial type='dev'><source path='/dev/ttyS0'/></serial>", "serial type=dev (source): left out"),
        ("<redirdev bus='usb' type='tcp'/>", "redirdev bus=usb type=tcp: left out"),
        ("<controller type='scsi' model='lsilogic'/>", "controller type=scsi model=lsilogic: left out"),
        ("<graphics type='vnc' port='5901' autoport='no'/>", "graphics vnc: reached by virtctl vnc, without its port"),
        ("<interface type='bridge'><source bridge='br0'/></interface>", "interface net0: becomes virtio"),
    ],
)
def test_what_is_left_out_or_changed_inside_a_device_is_named(device, note):
    assert note in "\n".join(with_devices(device).notes)


def test_an_encrypted_disk_is_never_uploaded_as_it_lies():
    assert [each.source for each in with_devices(disk(source=LUKS)).disks] == [()]


def test_cards_that_are_apart_stay_apart():
    cards = [f"<source bridge='ovs0'/><vlan><tag id='{tag}'/></vlan>" for tag in (10, 20)]
    cards = [f"<interface type='bridge'>{inner}</interface>" for inner in cards]
    cards += [f"<interface type='network'><source network='trunk' portgroup='{name}'/></interface>" for name in "ab"]
    names = [network["multus"]["networkName"] for network in with_devices("".join(cards)).spec["networks"]]
    assert names == ["ovs0-vlan-10", "ovs0-vlan-20", "trunk-a", "trunk-b"]


@pytest.mark.parametrize(
    ("inner", "is_secure"),
    [
        ("<loader secure='yes'/><firmware><feature enabled='no' name='enrolled-keys'/></firmware>", False),
        ("<firmware><feature enabled='yes' name='enrolled-keys'/></firmware>", True),
        ("<loader secure='yes'>/a</loader><nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'/>", False),
        ("<loader secure='yes'>/a</loader><nvram template='/usr/share/OVMF/OVMF_VARS_4M.ms.fd'/>", True),
    ],
)  # fmt: skip
def test_secure_boot_is_on_only_with_enrolled_keys(inner, is_secure):
    firmware = with_devices("", f"<os firmware='efi'>{inner}</os>").spec["domain"]["firmware"]
    assert firmware["bootloader"]["efi"]["secureBoot"] is is_secure


def test_the_policy_has_the_limits_and_finds_the_guest():
    policy = manifests.make_migration_policy("web1", 4096, LIMITS)["spec"]
    label = policy.pop("selectors")["virtualMachineInstanceSelector"]
    assert policy == {
        "allowAutoConverge": True, "allowPostCopy": False, "completionTimeoutPerGiB": 150,
        "bandwidthPerMigration": "100Mi",
    }  # fmt: skip
    template = manifests.make_virtual_machine("web1", convert(), LIMITS)["spec"]["template"]
    assert template["metadata"]["labels"] == label
    assert (template["spec"]["evictionStrategy"], template["spec"]["terminationGracePeriodSeconds"]) == (
        "LiveMigrate",
        120,
    )
    cold = manifests.make_virtual_machine("web1", convert(), LIMITS.replace(may_migrate=False))
    assert cold["spec"]["template"]["spec"]["evictionStrategy"] == "None"


@pytest.mark.parametrize(("name", "label"), [("Web_1.a", "web-1-a"), ("_", "guest"), ("a" * 62 + "-b", "a" * 62)])
def test_a_name_is_one_that_kubernetes_accepts(name, label):
    assert parts.to_label(name) == label


# ------------------------------------------------------------------------------------------ the published schema

JSON_TYPES = {"string": str, "integer": int, "boolean": bool, "object": dict, "array": list}


def schema_errors(value, schema, definitions, path=""):
    """Yield where a value is not as KubeVirt's schema says; fields that it does not know are errors too."""
    while "$ref" in schema:
        schema = definitions[schema["$ref"].rpartition("/")[2]]
    kind = "string" if "Quantity" in schema.get("description", "")[:40] else schema.get("type", "object")
    if type(value) is not JSON_TYPES[kind] or value not in schema.get("enum", [value]):
        yield f"{path}: {value!r}"
    elif kind == "array":
        for item in value:
            yield from schema_errors(item, schema["items"], definitions, f"{path}[]")
    elif kind == "object":
        yield from (f"{path}: {name} missing" for name in schema.get("required", ()) if name not in value)
        for name, inner in value.items():
            field = schema.get("properties", {}).get(name) or schema.get("additionalProperties")
            if field is None:
                yield f"{path}: unknown field {name}"
            else:
                yield from schema_errors(inner, field, definitions, f"{path}.{name}")


@pytest.mark.skipif(
    "KVMHA_KUBEVIRT_SCHEMA" not in os.environ,
    reason="KVMHA_KUBEVIRT_SCHEMA does not name the file api/openapi-spec/swagger.json of KubeVirt's sources",
)
def test_the_manifests_are_valid():
    definitions = json.loads(Path(os.environ["KVMHA_KUBEVIRT_SCHEMA"]).read_text())["definitions"]
    for xml in (LINUX, WINDOWS):
        machine = manifests.make_virtual_machine("web1", convert(xml), LIMITS)
        assert list(schema_errors(machine, definitions["v1.VirtualMachine"], definitions)) == []
        machine["spec"]["template"]["spec"]["domain"]["cpu"]["sockets"] = "4"
        assert list(schema_errors(machine, definitions["v1.VirtualMachine"], definitions))
    policy = manifests.make_migration_policy("web1", 4096, LIMITS)
    assert list(schema_errors(policy, definitions["v1alpha1.MigrationPolicy"], definitions)) == []
