"""A guest's libvirt definition in the words of KubeVirt's VirtualMachineInstance (kubevirt.io/v1)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any
from xml.etree.ElementTree import Element

from kvmha.record import Record
from kvmha.tools.domain import find_attribute, parse_tree
from kvmha.tools.kubevirt.devices import Devices, UploadedDisk
from kvmha.tools.kubevirt.parts import describe_rest, pop, pop_all, pop_flag, take

# What is read elsewhere, KubeVirt decides for every guest, or only libvirt on this host has to know.
NOT_NEEDED = (
    "name",
    "metadata",
    "memory",
    "currentMemory",
    "pm",
    "seclabel",
    "on_poweroff[.='destroy']",
    "on_reboot[.='restart']",
    "on_crash[.='destroy']",
    "on_crash[.='restart']",
)

KEYS_IN_TEMPLATE = ("secboot", ".ms.", "-ms-", "snakeoil", "-suse-", "-opensuse-")
"""What the names of UEFI variables have in them that come with enrolled keys, in Debian, RHEL and SLES."""

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "s390x": "s390x"}

CPU_MODES = ("host-passthrough", "host-model")

HUGE_PAGES = {
    ("2048", "KiB"): "2Mi",
    ("2", "M"): "2Mi",
    ("2", "MiB"): "2Mi",
    ("1048576", "KiB"): "1Gi",
    ("1", "G"): "1Gi",
    ("1", "GiB"): "1Gi",
}

TIMERS = {"rtc": "rtc", "pit": "pit", "hpet": "hpet", "kvmclock": "kvm", "hypervclock": "hyperv"}

HYPERV_FEATURES = {
    "stimer": "synictimer",
    "vendor_id": "vendorid",
    **{
        name: name
        for name in (
            "relaxed",
            "vapic",
            "spinlocks",
            "vpindex",
            "runtime",
            "synic",
            "reset",
            "frequencies",
            "reenlightenment",
            "tlbflush",
            "ipi",
            "evmcs",
        )
    },
}


class ConvertedDomain(Record):
    """What KubeVirt gets of a definition."""

    spec: dict[str, Any]
    """The fields of a VirtualMachineInstance that come from the definition."""
    disks: tuple[UploadedDisk, ...]
    notes: tuple[str, ...]
    """What the definition has, and KubeVirt has not or has in another way."""


def convert(
    xml: str, *, name: str, memory_mib: int, vcpus: int, sources: Mapping[str, tuple[str, ...]] | None = None
) -> ConvertedDomain:
    """Return what KubeVirt gets of a checked definition; ``name`` is the guest's name there.

    ``sources`` say by target how qemu-img reads the disks that are more than a path and a format.
    """
    root = parse_tree(xml)
    notes: list[str] = []
    _note_balloon(root, memory_mib, notes)
    pop_all(root, NOT_NEEDED)
    root.attrib.clear()
    domain: dict[str, Any] = {
        "cpu": _convert_cpu(root, vcpus, notes),
        "memory": {"guest": f"{memory_mib}Mi", **_convert_huge_pages(root, notes)},
        "clock": _convert_clock(root, notes),
        "features": _convert_features(root, notes),
    }
    architecture = _pop_architecture(root)
    domain["machine"] = _convert_machine(root, architecture, notes)
    boot = [element.get("dev", "") for element in root.findall("os/boot")]
    domain["firmware"] = _convert_firmware(root, domain["features"], notes)
    devices = Devices(name, boot, notes, sources or {})
    domain["devices"] = devices.convert(take(root, "devices"))
    if "tpm" in domain["devices"] or "bootloader" in domain["firmware"]:
        notes.append("its UEFI variables and TPM last only with KubeVirt's feature gate VMPersistentState")
    notes += describe_rest(root, "")
    spec = {
        "architecture": ARCHITECTURES.get(architecture, architecture),
        "domain": {key: value for key, value in domain.items() if value},
        "networks": devices.networks,
        "volumes": devices.volumes,
    }
    return ConvertedDomain(
        spec={key: value for key, value in spec.items() if value}, disks=tuple(devices.uploads), notes=tuple(notes)
    )


def _note_balloon(root: Element, memory_mib: int, notes: list[str]) -> None:
    sizes = [
        ((size.text or "").strip(), size.get("unit", "KiB")) for size in root if size.tag in ("memory", "currentMemory")
    ]
    if len(set(sizes)) > 1:
        notes.append(f"memory {' '.join(sizes[0])}: the guest gets its currentMemory, {memory_mib} MiB")


def _convert_cpu(root: Element, vcpus: int, notes: list[str]) -> dict[str, Any]:
    count = take(root, "vcpu")
    cpu = take(root, "cpu")
    count.attrib.pop("placement", None)
    # The topology also counts the processors that are not plugged in.
    has_spare = count.attrib.pop("current", None) not in (None, (count.text or "").strip())
    notes += describe_rest(count, "vcpu")
    converted: dict[str, Any] = {"sockets": vcpus}
    topology = cpu.find("topology")
    if topology is not None and not has_spare and topology.get("dies", "1") == topology.get("clusters", "1") == "1":
        converted = {part: int(topology.get(part, "1")) for part in ("sockets", "cores", "threads")}
        cpu.remove(topology)
    mode = cpu.attrib.pop("mode", "custom")
    model = (take(cpu, "model").text or "").strip()
    if mode in CPU_MODES or model:
        converted["model"] = mode if mode in CPU_MODES else model
    features = [
        {"name": feature.get("name", ""), "policy": feature.get("policy", "require")}
        for feature in cpu.findall("feature")
    ]
    if features:
        converted["features"] = features
    pop_all(cpu, ("feature",))
    for attribute in ("match", "check", "migratable"):
        cpu.attrib.pop(attribute, None)
    notes += describe_rest(cpu, "cpu")
    return converted


def _convert_huge_pages(root: Element, notes: list[str]) -> dict[str, Any]:
    backing = take(root, "memoryBacking")
    pages = backing.find("hugepages/page")
    size = "2Mi" if pages is None else HUGE_PAGES.get((pages.get("size", ""), pages.get("unit", "KiB")))
    has_one_size = backing.find("hugepages") is not None and len(backing.findall("hugepages/page")) <= 1
    is_kept = size and has_one_size and (pages is None or "nodeset" not in pages.attrib)
    if is_kept:
        pop_all(backing, ("hugepages",))
    notes += describe_rest(backing, "memoryBacking")
    return {"hugepages": {"pageSize": size}} if is_kept else {}


def _convert_clock(root: Element, notes: list[str]) -> dict[str, Any]:
    clock = take(root, "clock")
    timers: dict[str, Any] = {}
    for timer in clock.findall("timer"):
        name = TIMERS.get(timer.get("name", ""))
        if name is None:
            continue
        values: dict[str, Any] = {}
        if "present" in timer.attrib:
            values["present"] = timer.attrib.pop("present") == "yes"
        if "tickpolicy" in timer.attrib:
            values["tickPolicy"] = timer.attrib.pop("tickpolicy")
        if name == "rtc" and timer.get("track") in ("guest", "wall"):
            values["track"] = timer.attrib.pop("track")
        timers[name] = values
        del timer.attrib["name"]
        notes += describe_rest(timer, f"clock timer {name}")
        clock.remove(timer)
    zone = clock.attrib.pop("timezone", "")
    offset = clock.attrib.pop("offset", "utc")
    if offset != "utc" and not zone:
        notes.append(f"clock offset={offset}: UTC instead (domain.clock.timezone sets another time)")
    notes += describe_rest(clock, "clock")
    where: dict[str, Any] = {"timezone": zone} if zone else {"utc": {}}
    return {**where, "timer": timers} if timers or zone else {}


def _convert_features(root: Element, notes: list[str]) -> dict[str, Any]:
    features = take(root, "features")
    has_definition = len(features) > 0
    converted: dict[str, Any] = {"acpi": {"enabled": pop_flag(features, "acpi")}} if has_definition else {}
    pop_all(features, ("apic", "pae", "vmport"))
    for name in ("smm", "pvspinlock"):
        state = pop(features, name, "state", ("on", "off"))
        if state:
            converted[name] = {"enabled": state == "on"}
    kvm = features.find("kvm")
    if kvm is not None and pop(kvm, "hidden", "state", ("on",)):
        converted["kvm"] = {"hidden": True}
        notes += describe_rest(kvm, "features kvm")
        features.remove(kvm)
    hyperv = features.find("hyperv")
    if hyperv is not None:
        converted["hyperv"] = {
            HYPERV_FEATURES[part.tag]: _convert_hyperv_feature(part) for part in hyperv if part.tag in HYPERV_FEATURES
        }
        pop_all(hyperv, HYPERV_FEATURES)
        hyperv.attrib.pop("mode", None)
        notes += describe_rest(hyperv, "features hyperv")
        features.remove(hyperv)
    notes += describe_rest(features, "features")
    return converted


def _convert_hyperv_feature(part: Element) -> dict[str, Any]:
    converted: dict[str, Any] = {"enabled": part.get("state", "on") == "on"}
    if part.tag == "spinlocks" and part.get("retries"):
        converted["spinlocks"] = int(part.get("retries", ""))
    if part.tag == "vendor_id" and part.get("value"):
        converted["vendorid"] = part.get("value")
    if part.find("direct[@state='on']") is not None:
        converted["direct"] = {"enabled": True}
    return converted


def _pop_architecture(root: Element) -> str:
    kind = root.find("os/type")
    return kind.attrib.pop("arch", "x86_64") if kind is not None else "x86_64"


def _convert_machine(root: Element, architecture: str, notes: list[str]) -> dict[str, Any]:
    """Return the newest machine of its family: the versions of a distribution's QEMU are not those of KubeVirt's."""
    kind = root.find("os/type")
    machine = kind.attrib.pop("machine", "") if kind is not None else ""
    if architecture != "x86_64":
        return {}
    if "q35" not in machine:
        notes.append(f"machine {machine or 'pc'}: becomes q35, in which network interfaces may get other names")
    return {"type": "q35"}


def _convert_firmware(root: Element, features: dict[str, Any], notes: list[str]) -> dict[str, Any]:
    """Return the firmware, and have the features what a secure boot needs."""
    system = take(root, "os")
    uuid = (take(root, "uuid").text or "").strip()
    converted: dict[str, Any] = {"uuid": uuid} if uuid else {}
    loader = take(system, "loader")
    if system.attrib.pop("firmware", "") == "efi" or loader.get("type") == "pflash":
        switch = system.find("firmware/feature[@name='secure-boot']")
        is_secure = loader.get("secure") == "yes" or (switch is not None and switch.get("enabled") == "yes")
        template = find_attribute(system, "nvram", "template")
        has_keys = find_attribute(system, "firmware/feature[@name='enrolled-keys']", "enabled") or (
            "no" if template and not any(mark in template for mark in KEYS_IN_TEMPLATE) else ""
        )
        # KubeVirt always enrols keys with Secure Boot. A firmware without any starts what is not signed.
        if is_secure and has_keys == "no":
            notes.append("firmware: Secure Boot is off there, as it has no enrolled keys here")
        elif not is_secure and switch is None and not loader.text:
            notes.append("firmware: Secure Boot is off there; here libvirt chooses the firmware")
        is_secure = has_keys == "yes" or (is_secure and has_keys != "no")
        converted["bootloader"] = {"efi": {"secureBoot": is_secure, "persistent": True}}
        if is_secure:
            features["smm"] = {"enabled": True}
        notes.append("nvram: the firmware's settings are not taken along, and start from their defaults")
        pop_all(system, ("nvram", "firmware"))
    elif loader.text:
        notes.append(f"os loader {loader.text.strip()}: left out")
    pop_all(system, ("type", "boot"))
    notes += describe_rest(system, "os")
    return converted
