"""Guests as Proxmox and VMware describe them, written for these tests, and their files."""

from __future__ import annotations

import hashlib
import io
import subprocess
import tarfile

UUID = "6f1b1c0e-52d4-4c0a-9a57-3d1e0c7b8a21"
MAC = "bc:24:11:5a:10:01"

CONF = f"""\
agent: 1
boot: order=scsi0;ide2;net0
cores: 1
cpu: x86-64-v2-AES
ide2: local:iso/debian-12.iso,media=cdrom,size=631M
memory: 256
meta: creation-qemu=8.1.5,ctime=1714000000
name: new1
net0: virtio={MAC.upper()},bridge=vmbr0,firewall=1
numa: 0
ostype: l26
scsi0: local:101/vm-101-disk-0.qcow2,discard=on,iothread=1,size=2G
scsihw: virtio-scsi-single
smbios1: uuid={UUID}
sockets: 1
vmgenid: 0c9e1d55-7a43-4f0b-8d11-5b2f6e9a7c30
"""

FIRMWARE = """\
bios: ovmf
efidisk0: local:101/vm-101-disk-2.raw,efitype=4m,pre-enrolled-keys=1,size=1M
machine: q35
tpmstate0: local:101/vm-101-disk-3.raw,size=4M,version=v2.0
"""

VMX = """\
.encoding = "UTF-8"
config.version = "8"
virtualHW.version = "19"
displayName = "new1"
guestOS = "debian12-64"
memSize = "256"
numvcpus = "2"
cpuid.coresPerSocket = "2"
uuid.bios = "42 01 02 03 04 05 06 07-08 09 0a 0b 0c 0d 0e 0f"
scsi0.present = "TRUE"
scsi0.virtualDev = "pvscsi"
scsi0:0.present = "TRUE"
scsi0:0.fileName = "new1.vmdk"
ide1:0.present = "TRUE"
ide1:0.deviceType = "cdrom-image"
ide1:0.fileName = "/vmfs/volumes/ds1/debian.iso"
ethernet0.present = "TRUE"
ethernet0.virtualDev = "vmxnet3"
ethernet0.networkName = "VM Network"
ethernet0.addressType = "vpx"
ethernet0.generatedAddress = "00:50:56:8a:10:02"
ethernet0.pciSlotNumber = "192"
sound.present = "TRUE"
floppy0.present = "FALSE"
tools.syncTime = "FALSE"
"""

OVF = """\
<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
  xmlns:r="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData"
  xmlns:vmw="http://www.vmware.com/schema/ovf">
  <References><File ovf:href="new1.vmdk" ovf:id="file1"/></References>
  <DiskSection>
    <Disk ovf:capacity="2" ovf:capacityAllocationUnits="byte * 2^30" ovf:diskId="disk1" ovf:fileRef="file1"
      ovf:format="http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized"/>
  </DiskSection>
  <VirtualSystem ovf:id="vm">
    <Name>new1</Name>
    <OperatingSystemSection ovf:id="96" vmw:osType="debian12_64Guest"/>
    <VirtualHardwareSection>
      <Item><r:InstanceID>1</r:InstanceID><r:ResourceType>3</r:ResourceType><r:VirtualQuantity>1</r:VirtualQuantity></Item>
      <Item><r:AllocationUnits>byte * 2^20</r:AllocationUnits><r:InstanceID>2</r:InstanceID>
        <r:ResourceType>4</r:ResourceType><r:VirtualQuantity>256</r:VirtualQuantity></Item>
      <Item><r:AddressOnParent>0</r:AddressOnParent><r:ElementName>Hard disk 1</r:ElementName>
        <r:HostResource>ovf:/disk/disk1</r:HostResource><r:InstanceID>4</r:InstanceID><r:Parent>3</r:Parent>
        <r:ResourceType>17</r:ResourceType></Item>
      <Item><r:Address>0</r:Address><r:InstanceID>3</r:InstanceID><r:ResourceSubType>VirtualSCSI</r:ResourceSubType>
        <r:ResourceType>6</r:ResourceType></Item>
      <Item><r:Address>00:50:56:8a:10:02</r:Address><r:Connection>VM Network</r:Connection>
        <r:ElementName>Network adapter 1</r:ElementName><r:InstanceID>5</r:InstanceID>
        <r:ResourceSubType>VmxNet3</r:ResourceSubType><r:ResourceType>10</r:ResourceType>
        <vmw:Config vmw:key="slotInfo.pciSlotNumber" vmw:value="192"/></Item>
      <Item><r:ElementName>USB controller</r:ElementName><r:InstanceID>6</r:InstanceID>
        <r:ResourceType>23</r:ResourceType></Item>
      <vmw:Config vmw:key="cpuHotAddEnabled" vmw:value="true"/>
    </VirtualHardwareSection>
  </VirtualSystem>
</Envelope>
"""

VIRTUALBOX = OVF.replace("<r:Address>00:50:56:8a:10:02</r:Address>", "").replace('"192"', '""').replace(
    "</VirtualHardwareSection>",
    """</VirtualHardwareSection>
    <vbox:Machine xmlns:vbox="http://www.virtualbox.org/ovf/machine" uuid="{0b6e2d1c-3a55-4c0e-9d77-5f1a2b3c4d5e}">
      <Hardware><Firmware type="EFI"/><Display VRAMSize="16"/>
        <Network><Adapter slot="0" enabled="true" MACAddress="080027000001" type="82540EM"/><Adapter slot="1"/>
        </Network>
      </Hardware>
    </vbox:Machine>""",
)  # fmt: skip

PROXMOX_COMMANDS = {
    "qm": '#!/bin/sh\necho "status: $(cat /etc/pve/status)"\n',
    "pvesm": '#!/bin/sh\necho "/var/lib/vz/images/${2#*:}"\n',
}
"""All that an import asks of Proxmox itself, for a storage that is a folder."""


def qemu_img(*words):
    """Run qemu-img, and return what it prints."""
    return subprocess.run(
        ["qemu-img", *map(str, words)], check=True, capture_output=True, text=True, timeout=600
    ).stdout


def write_raw(path, size, parts):
    """Write a sparse file with these bytes by their offsets."""
    with open(path, "wb") as file:
        file.truncate(size)
        for offset, data in parts.items():
            file.seek(offset)
            file.write(data)
    return path


def to_vmdk(raw, path, kind="streamOptimized"):
    qemu_img("convert", "-f", "raw", "-O", "vmdk", "-o", f"subformat={kind}", raw, path)
    return path


def format_manifest(files):
    return "".join(f"SHA256({name})= {hashlib.sha256(content).hexdigest()}\n" for name, content in files.items())


def write_ova(path, files, *, has_manifest=True):
    """Write an archive of these bytes by their names."""
    manifest = {"new1.mf": format_manifest(files).encode()} if has_manifest else {}
    with tarfile.open(path, "w", format=tarfile.USTAR_FORMAT) as archive:
        for name, content in {**files, **manifest}.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return path
