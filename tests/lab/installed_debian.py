"""A Debian as it was installed on Proxmox or VMware: its fixed addresses belong to the names of its cards there."""

from __future__ import annotations

from kvmha.host import Host
from tests.lab.cloud_image import ensure_image

ADDRESSES = {"ens18": "10.77.0.71", "enp6s18": "10.77.0.72", "ens192": "10.77.0.73"}
"""By the name of a card on Proxmox's i440fx, on its q35, and on VMware. With any other name it has no address."""

PORT = 7000
"""Where it tells the id of its boot."""

PACKAGES = ("linux-image-amd64", "initramfs-tools", "grub-pc", "busybox")

CARDS = "".join(
    f"allow-hotplug {name}\niface {name} inet static\n  address {address}/24\n" for name, address in ADDRESSES.items()
)

QUICK_BOOT = f"""\
cat > quick << 'QUICK'
#!/bin/sh
mkdir -p /dev /root
mount -t devtmpfs dev /dev
modprobe -a virtio_pci virtio_scsi virtio_blk vmw_pvscsi sd_mod crc32c_generic ext4
until mount -t ext4 /dev/[sv]da1 /root; do sleep 1; done
mount -o move /dev /root/dev
exec chroot /root /bin/sh /etc/quick
QUICK
chmod 755 quick
echo quick | cpio -o -H newc > boot/quick.cpio
cat > etc/quick << 'QUICK'
export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t tmpfs run /run
mkdir /run/network
modprobe -a virtio_net vmxnet3
/lib/systemd/systemd-udevd --daemon
udevadm trigger --action=add --subsystem-match=net
(udevadm settle --timeout=600; ifup --allow=hotplug $(ls /sys/class/net)) &
exec busybox nc -ll -p {PORT} -e /bin/sh /etc/answer
QUICK
cat > boot/grub/grub.cfg << 'QUICK'
linux /vmlinuz rdinit=/quick console=ttyS0 quiet no_timer_check nokaslr mitigations=off cryptomgr.notests rodata=off
initrd /initrd.img /boot/quick.cpio
boot
QUICK
"""
"""Debian's kernel, udev and ifupdown without systemd, whose boot takes an emulated processor minutes on a busy machine.

virt-v2v leaves this grub.cfg as it is, and after it the disk is vda.
"""

CUSTOMIZE = f"""\
#!/bin/sh
exec chroot "$1" sh -e << 'END'
echo 'LABEL=root / ext4 rw 0 0' > /etc/fstab
printf '{CARDS}' >> /etc/network/interfaces
echo 'echo boot=$(cat /proc/sys/kernel/random/boot_id)' > /etc/answer
printf '[Service]\\nExecStart=/bin/busybox nc -ll -p {PORT} -e /bin/sh /etc/answer\\n' \\
    > /etc/systemd/system/answer.service
systemctl add-wants multi-user.target answer.service
echo MODULES=list > /etc/initramfs-tools/conf.d/modules
printf '%s\\n' virtio_pci virtio_scsi virtio_blk vmw_pvscsi ahci sd_mod ext4 >> /etc/initramfs-tools/modules
update-initramfs -u
mkdir -p /boot/grub
{QUICK_BOOT}
grub-mkimage -O i386-pc -o /boot/grub/core.img -p '(hd0,msdos1)/boot/grub' biosdisk part_msdos ext2 normal linux boot
cp /usr/lib/grub/i386-pc/boot.img /boot/grub/
END
"""


def ensure_debian(host: Host) -> str:
    """Return the path of its raw disk, after building that if need be. Raises CommandError."""
    return ensure_image(host, "bookworm", PACKAGES, CUSTOMIZE)
