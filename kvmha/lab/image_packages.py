"""What a node's image consists of: packages, and how they are set up. libvirt stays as its package has it.

Pure text. The image's name carries a hash of it, so that a changed recipe makes a new image.
"""

from __future__ import annotations

from kvmha.lab.plan import HACLUSTER_PASSWORD

PACKAGES = (
    # the system
    "systemd", "systemd-sysv", "dbus", "procps", "less", "iproute2", "iputils-ping", "iputils-arping", "nftables",
    "kmod", "apparmor", "bridge-utils",
    # the cluster
    "corosync", "pacemaker", "pacemaker-cli-utils", "pcs", "crmsh", "resource-agents", "fence-agents", "ipmitool",
    "libxml2-utils", "sbd", "corosync-qdevice", "corosync-qnetd", "booth", "booth-pacemaker", "chrony",
    # what the agents of power strips call
    "snmp",
    # how nodes reach each other where there is no pcs; nothing listens until a test starts it
    "openssh-server",
    # the storage below the guests; the module drbd comes with a kernel of the node's own, and so do thin volumes
    "drbd-utils", "dmsetup", "lvm2", "thin-provisioning-tools",
    # storage that the nodes share, and its server
    "nfs-common", "nfs-kernel-server",
    # connections that a floating IP takes along
    "conntrack",
    # load, for tests
    "stress-ng",
    # the guests; busybox-static and Python's own files become the initramfs of the lab's guest
    "libvirt-daemon-system", "libvirt-clients", "libvirt-daemon-driver-qemu", "qemu-system-x86", "qemu-utils",
    "busybox-static", "qemu-guest-agent", "ovmf", "swtpm", "swtpm-tools",
    # what kvmha guest create needs
    "virtinst", "xorriso",
    # what kvmha backup needs, with a server that a repository can be on, and to start guests from it
    "restic", "python3-pyfuse3", "python3-libnbd", "openssh-sftp-server", "nbdkit", "fuse3",
    # what the package kvmha depends on, since nodes have no way to the internet
    "python3-libvirt", "python3-lxml", "python3-psutil", "python3-jinja2", "python3-yaml", "python3-rich",
    "python3-prometheus-client",
)  # fmt: skip

GUEST_MODULES = ("virtio_pci", "virtio_net", "button", "evdev", "virtio_blk", "virtio_console", "pvpanic_mmio")
"""What the lab's guest needs of its kernel: its network, the power button as something that can be read, a disk,
the channel of the guest agent, and the panic device."""

SINGLE_AGENTS = {"fence-agents": ("fence-agents-ipmilan", "fence-agents-redfish", "fence-agents-apc-snmp")}
"""Since Debian 13 each agent has a package, and the one for all of them brings a gigabyte for the clouds."""

REPLACEMENTS = {"trixie": SINGLE_AGENTS, "forky": SINGLE_AGENTS}

DPKG_OPTIONS = (
    "force-unsafe-io",
    "path-exclude=/usr/share/man/*",
    "path-exclude=/usr/share/locale/*",
    "path-exclude=/usr/share/doc/*",
    "path-include=/usr/share/doc/crmsh*",
)

# sbd.service is wanted by corosync.service and fails here, which would keep pacemaker from starting. corosync and
# pacemaker are started by pcs. libvirt-guests would suspend guests behind the cluster's back.
DISABLED = (
    "sbd",
    "corosync",
    "pacemaker",
    "corosync-qnetd",
    "corosync-qdevice",
    "chrony",
    "drbd",
    "libvirt-guests",
    "networking",
    "cron",
    "logd",
    "ssh",
    "qemu-guest-agent",
    "nfs-server",
    "nfs-client.target",
)

# Nobody logs in on a terminal, and nothing shall start by the clock and disturb a measurement. The services of LVM
# would work on the volumes of the machine below a container. NFS 4 needs none of the helpers of NFS 3.
MASKED = (
    "console-getty.service",
    "getty@tty1.service",
    "e2scrub_reap.service",
    "e2scrub_all.timer",
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "dpkg-db-backup.timer",
    "fstrim.timer",
    "logrotate.timer",
    "systemd-networkd.service",
    "systemd-tmpfiles-clean.timer",
    "systemd-pstore.service",
    "systemd-timesyncd.service",
    "modprobe@.service",
    "lvm2-monitor.service",
    "blk-availability.service",
    "lvm2-lvmpolld.socket",
    "systemd-modules-load.service",
    "sys-kernel-debug.mount",
    "sys-kernel-tracing.mount",
    "rpcbind.service",
    "rpcbind.socket",
    "rpc-statd.service",
    "rpc-statd-notify.service",
    "nfs-blkmap.service",
)

FILES = {
    "/etc/systemd/journald.conf.d/lab.conf": """\
[Journal]
Storage=persistent
SystemMaxUse=64M
RateLimitIntervalSec=0
SyncIntervalSec=1s
""",
    # pcsd takes seconds of a processor to start, and a node that comes back after its fencing would take them from the
    # guests that come back at the same time; nobody waits for pcsd.
    "/etc/systemd/system/pcsd.service.d/lab.conf": "[Service]\nNice=10\n",
    "/etc/systemd/system/pcsd-ruby.service.d/lab.conf": "[Service]\nNice=10\n",
    "/etc/default/locale": "LANG=C.UTF-8\n",
    "/etc/machine-id": "",
}

CUSTOMIZE = """\
#!/bin/sh
# mmdebstrap calls this with the folder of the image once all packages are installed.
set -e
exec chroot "$1" sh -e << 'END'
systemctl disable {disabled} 2> /dev/null || true
systemctl mask {masked}
systemctl enable libvirtd.service pcsd.service
systemctl set-default multi-user.target
rm -f /etc/systemd/system/*/sbd.service /etc/libvirt/qemu/networks/autostart/* /etc/libvirt/qemu/networks/*.xml
rm -f /var/lib/dbus/machine-id /etc/hostname
# The package corosync comes with a cluster of one node, which pcs would have to destroy first.
rm -f /etc/corosync/corosync.conf
mkdir -p /var/log/journal
echo 'hacluster:{password}' | chpasswd
cd /var/lib
mkdir -p kvmha/kernel
kernel=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: \\(linux-image-[0-9].*\\)/\\1/p')
{unpack_kernel}
# A kernel that runs as a process of the machine, for nodes that need one of their own.
if apt-cache show user-mode-linux > /dev/null 2>&1; then
    mkdir -p kvmha/uml
    apt-get download -o APT::Sandbox::User=root user-mode-linux
    dpkg-deb -x user-mode-linux_*.deb kvmha/uml
    rm user-mode-linux_*.deb
fi
END
"""

UNPACK_KERNEL = """\
apt-get download -o APT::Sandbox::User=root "$kernel"
dpkg-deb -x linux-image-*.deb kvmha/kernel
rm linux-image-*.deb"""

UNPACK_SPLIT_KERNEL = """\
for part in binary modules; do
    apt-get download -o APT::Sandbox::User=root "linux-$part-${kernel#linux-image-}"
    dpkg-deb -x linux-$part-*.deb kvmha/kernel
    rm linux-$part-*.deb
done"""
"""After Debian 13, linux-image-VERSION is empty and depends on these two."""


def node_packages(suite: str) -> tuple[str, ...]:
    """Return the packages of a node, by their names in that release."""
    instead = REPLACEMENTS.get(suite, {})
    return tuple(name for package in PACKAGES for name in instead.get(package, (package,)))


def customize_script(suite: str) -> str:
    """Return the script that sets the image up and unpacks the guests' kernel and that of nodes to /var/lib/kvmha."""
    return CUSTOMIZE.format(
        disabled=" ".join(DISABLED),
        masked=" ".join(MASKED),
        password=HACLUSTER_PASSWORD,
        unpack_kernel=UNPACK_KERNEL if suite in ("bookworm", "trixie") else UNPACK_SPLIT_KERNEL,
    )


def mmdebstrap_argv(suite: str, folder: str, customize: str, apt_options: tuple[str, ...] = ()) -> tuple[str, ...]:
    """Return the command that makes an image's root in ``folder``; ``customize`` is the path of the script."""
    packages = ",".join(node_packages(suite))
    return (
        "mmdebstrap",
        "--mode=root",
        "--verbose",
        "--variant=important",
        "--architectures=amd64",
        "--format=directory",
        f"--include={packages}",
        *(f"--dpkgopt={option}" for option in DPKG_OPTIONS),
        *(f"--aptopt={option}" for option in apt_options),
        f"--customize-hook={customize}",
        suite,
        folder,
    )


def image_hash(suite: str) -> str:
    """Return twelve characters that differ when the image would."""
    import hashlib

    parts = (*mmdebstrap_argv(suite, "", ""), customize_script(suite))
    parts += tuple(f"{path}\n{text}" for path, text in FILES.items())
    parts += GUEST_MODULES
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:12]


BOX_PACKAGES = ("linux-image-amd64", "initramfs-tools", "udev", "sudo")
"""What a machine of Vagrant needs beside the packages of a node: a kernel of its own, and a way to become root."""

EXCLUDED_FROM_BOX = ("pcs",)
"""Where the processor is emulated a command of pcs takes half a minute; kvmha sets clusters up without it as well."""


def box_packages(suite: str) -> tuple[str, ...]:
    """Return the packages of the box that machines of Vagrant are made of."""
    shared = tuple(package for package in node_packages(suite) if package not in EXCLUDED_FROM_BOX)
    return (*shared, *BOX_PACKAGES)
