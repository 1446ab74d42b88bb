"""Guests that are a boot sector: they start in a moment, and write to their disk several times a second."""

from __future__ import annotations

import uuid

BOOT_SECTOR = (
    bytes.fromhex("31c08ed88ec0fbb80103bb007cb90200ba8000cd13b90500f4e2fdebea").ljust(510, b"\0") + b"\x55\xaa"
)

MAKE_IMAGE = f"""\
set -e
python3 -IS -c 'open("/run/boot.raw", "wb").write(bytes.fromhex("{BOOT_SECTOR.hex()}").ljust(8 << 20, bytes(1)))'
case $1 in *.qcow2) format=qcow2 ;; *) format=raw ;; esac
file=$1
shift
"$@" qemu-img convert -O $format /run/boot.raw "$file"
"""

TPM = "<tpm model='tpm-crb'><backend type='emulator' version='2.0' persistent_state='yes'/></tpm>"


def make_image(cluster, node, path, *launcher):
    """Make such a guest's disk, raw or qcow2 by its name."""
    cluster.run(node, "sh", "-c", MAKE_IMAGE, "sh", path, *launcher)


def uuid_of(name):
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"kvmha:test:{name}"))


def definition(name, path, devices="", *, is_uefi=False):
    """Return such a guest's definition; with UEFI it gets no further than its firmware."""
    loader = "<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>" if is_uefi else ""
    image_format = "raw" if path.endswith(".img") else "qcow2"
    return f"""\
<domain type='qemu'><name>{name}</name><uuid>{uuid_of(name)}</uuid><memory unit='MiB'>{96 if is_uefi else 32}</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type>{loader}</os>
  <features><acpi/><tcg><tb-cache unit='MiB'>16</tb-cache></tcg></features>
  <devices>
    <disk type='file' device='disk'><driver name='qemu' type='{image_format}' cache='none'/>
      <source file='{path}'/><target dev='vda' bus='virtio'/></disk>
    <controller type='usb' model='none'/><memballoon model='none'/>{devices}
  </devices>
</domain>
"""


def diskless_definition(name):
    """Return the definition of a guest that gets no further than its BIOS, and can migrate anywhere."""
    head, _, rest = definition(name, "none.img").partition("<disk ")
    return head + rest.partition("</disk>")[2]
