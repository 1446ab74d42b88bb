"""Real iSCSI, multipath and NFS on the pair: its second node serves, and both use it."""

from __future__ import annotations

import contextlib

from tests.lab.node_packages import unpack_packages

# Targets: one below multipath, as /dev/mapper/shared, and one that is used as it is, as /dev/single.
SHARED = "iqn.2026-01.lab:shared"
SINGLE = "iqn.2026-01.lab:single"

SERVE = f"""\
set -e
modprobe -a iscsi_target_mod target_core_file nfsd
mountpoint -q /sys/kernel/config || mount -t configfs none /sys/kernel/config
cd /sys/kernel/config/target
number=0
for name in {SHARED} {SINGLE}; do
    number=$((number + 1))
    disk=$PWD/core/fileio_0/disk$number group=iscsi/$name/tpgt_1
    mkdir -p $disk $group/lun/lun_0 $group/np/0.0.0.0:3260
    truncate --size 16M /run/disk$number
    echo fd_dev_name=/run/disk$number,fd_dev_size=16777216 > $disk/control
    echo 1 > $disk/enable
    echo $number > $disk/wwn/vpd_unit_serial
    ln -s $disk $group/lun/lun_0/disk
    echo 0 > $group/attrib/authentication
    echo 1 > $group/attrib/generate_node_acls
    echo 1 > $group/enable
done
mkdir -p /run/exports/one /run/exports/two /var/lib/nfs/v4recovery
touch /var/lib/nfs/etab /var/lib/nfs/rmtab
mountpoint -q /proc/fs/nfsd || mount -t nfsd none /proc/fs/nfsd
exportfs -i -o rw,fsid=0,no_root_squash,no_subtree_check 10.77.0.0/16:/run/exports
systemd-run --quiet rpc.mountd --foreground --no-nfs-version 2 --no-nfs-version 3
rpc.nfsd --no-nfs-version 3 --grace-time 10 2
"""

MULTIPATH_CONF = """\
defaults {
    find_multipaths no
    polling_interval 2
    max_polling_interval 2
}
blacklist {
    wwid 360014052000000000000000000000000
}
overrides {
    no_path_retry 4
    fast_io_fail_tmo 5
}
multipaths {
    multipath {
        wwid 360014051000000000000000000000000
        alias shared
    }
}
"""

FUNCTIONS = """\
set -e
login() { iscsiadm -m node -T $1 -p $2 -o new && iscsiadm -m node -T $1 -p $2 --login; }
logout() { iscsiadm -m node -T $1 -p $2 --logout; }
paths() { until [ "$(multipathd show paths | grep -c 'active *ready')" = $1 ]; do sleep 1; done; }
retry() {
    sed -i "s/no_path_retry .*/no_path_retry $1/" /etc/multipath.conf
    multipathd reconfigure
    until multipathd show maps format %Q | grep -q "^$2"; do sleep 1; done
}
nfs() { umount /mnt || true; mount -t nfs4 -o $1 $first:/$2 /mnt; }
"""

USE = f"""\
modprobe -a iscsi_tcp sd_mod dm-multipath dm-service-time nfsv4
udevadm control --reload
echo InitiatorName=iqn.2026-01.lab:$(uname -n) > /etc/iscsi/initiatorname.iscsi
sed -i 's/replacement_timeout = .*/replacement_timeout = 20/' /etc/iscsi/iscsid.conf
systemd-run --quiet iscsid --foreground
systemd-run --quiet multipathd -d -s
until multipathd show daemon; do sleep 1; done
login {SINGLE} $first
until [ -b /dev/sda ]; do sleep 1; done
ln -sf /dev/sda /dev/single
login {SHARED} $first
login {SHARED} $second
paths 2
until [ -b /dev/mapper/shared ]; do sleep 1; done
nfs hard one
"""


def run_script(pair, node, script):
    """Run a script that has FUNCTIONS, and the server's addresses as $first and $second."""
    first, second = pair.plan.node(pair.nodes[1]).addresses
    return pair.run(node, "sh", "-c", f"first={first} second={second}\n{FUNCTIONS}{script}", timeout=300)


@contextlib.contextmanager
def network_storage(pair):
    """Have the storage for as long as the context lasts; the nodes boot again afterwards, without it."""
    unpack_packages(pair.lab, pair.nodes, "fio", "multipath-tools", "nfs-kernel-server", "open-iscsi")
    try:
        run_script(pair, pair.nodes[1], SERVE)
        for node in pair.nodes:
            pair.lab.write_file(node, "/etc/multipath.conf", MULTIPATH_CONF)
            run_script(pair, node, USE)
        yield
    finally:
        for node in pair.nodes:
            pair.run(node, "sync", "--file-system", "/etc")
        for node in pair.nodes:
            pair.lab.power(node, "off")
        pair.restore()
