#!/bin/sh
# The first process of selinux_node.py. For each folder in /policies: load the policy, relabel, lose the peer of a replica,
# and promote it while the policy is enforced.
#
# DRBD, corosync and Pacemaker are real. The peer's replica is in the same kernel, and the cluster has never seen its node.
export PATH=/usr/sbin:/usr/bin
selinux=/sys/fs/selinux
trap 'echo "=== end $?"; busybox poweroff -f' EXIT
set -e

in_cluster() { runcon system_u:system_r:cluster_t:s0 "$@"; }
peer() { drbdadm -c /etc/peer.conf "$@" peer; }
wait_for() { timeout 240 sh -c "until $1; do sleep 1; done" > /dev/null 2>&1; }

agent() {
    in_cluster env OCF_ROOT=/usr/lib/ocf OCF_RESOURCE_INSTANCE=r0 OCF_RESKEY_drbd_resource=r0 OCF_RESKEY_CRM_meta_timeout=120000 \
        OCF_RESKEY_CRM_meta_clone_max=2 OCF_RESKEY_CRM_meta_promotable=true OCF_RESKEY_CRM_meta_notify=true \
        /usr/lib/ocf/resource.d/kvmha/DRBD "$1"
}

relabel() { # POLICY PATH...
    policy=$1
    shift
    dd if="$policy/policy" of=$selinux/load bs=32M status=none
    setfiles -F -m "$policy/file_contexts" "$@"
}

describe() { # RESOURCE MINOR PORT PEER-PORT MORE
    cat << END
global { usage-count no; }
resource $1 {
    device minor $2; disk /dev/loop$2; meta-disk internal;
    on n1 { address 127.0.0.1:$3; }
    on n2 { address 127.0.0.1:$4; }
    $5
}
END
}

mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t selinuxfs selinux $selinux
mountpoint -q /dev || mount -t devtmpfs dev /dev
mkdir -p /dev/shm /run/lock /run/systemd/journal /var/lib/kvmha/drbd
mount -t tmpfs shm /dev/shm
ln -s /proc/self/fd /dev/fd
echo 0 > /proc/sys/kernel/printk_ratelimit
mkdir -p /etc/selinux
echo SELINUX=permissive > /etc/selinux/config
hostname n1
ip link set lo up
modprobe -a drbd loop

describe r0 0 7788 7789 'disk { fencing resource-and-stonith; } handlers { fence-peer "/usr/lib/kvmha/drbd-fence-peer"; }' > /etc/drbd.conf
describe peer 1 7789 7788 '' > /etc/peer.conf
for minor in 0 1; do
    truncate -s 16M /var/tmp/disk$minor
    losetup /dev/loop$minor /var/tmp/disk$minor
done
drbdadm create-md --force r0
peer create-md --force

cat > /etc/corosync/corosync.conf << END
totem {
    version: 2
    cluster_name: selinux
    transport: udpu
    token: 30000
}
nodelist {
    node {
        name: n1
        nodeid: 1
        ring0_addr: 127.0.0.1
    }
}
quorum {
    provider: corosync_votequorum
}
system {
    sched_rr: no
}
END

relabel /policies/1 /bin /dev /etc /lib /lib64 /run /sbin /tmp /usr /var
chcon system_u:object_r:root_t:s0 /
echo "=== labelled"

in_cluster python3 -IS -c '
import socket
journal = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
journal.bind("/run/systemd/journal/socket")
while True:
    print("logged:", journal.recv(9999)[16:].splitlines()[0].decode(), flush=True)
' &
in_cluster corosync
in_cluster pacemakerd > /dev/null 2>&1 &
wait_for 'cibadmin --query --scope nodes | grep -q n1'
cibadmin --modify --allow-create --xml-text '<configuration>
  <crm_config><cluster_property_set id="options"><nvpair id="startup" name="startup-fencing" value="false"/>
    <nvpair id="dead" name="dc-deadtime" value="2s"/><nvpair id="fencing" name="stonith-enabled" value="false"/>
  </cluster_property_set></crm_config>
  <nodes><node id="2" uname="n2"/></nodes>
  <resources><clone id="r0-clone">
    <meta_attributes id="meta"><nvpair id="promotable" name="promotable" value="true"/></meta_attributes>
    <primitive id="r0" class="ocf" provider="kvmha" type="DRBD">
      <instance_attributes id="params"><nvpair id="resource" name="drbd_resource" value="r0"/></instance_attributes>
    </primitive></clone></resources>
  <constraints><rsc_location id="by-hand" rsc="r0-clone" node="n1" score="-INFINITY" resource-discovery="never"/></constraints>
</configuration>'
wait_for 'crm_mon -1 | grep -q "partition with quorum"'
echo "=== cluster"

for policy in /policies/*; do
    peer up
    drbdadm adjust r0
    wait_for 'drbdadm cstate r0 | grep -q Connected'
    drbdadm dstate r0 | grep -q UpToDate/UpToDate || drbdadm new-current-uuid --clear-bitmap r0/0
    agent monitor
    peer disconnect --force
    peer down
    relabel "$policy" /run /usr/lib/kvmha /var/lib/kvmha
    dmesg --clear
    echo "=== policy ${policy##*/}"
    echo 1 > $selinux/enforce
    python3 -I -c '
import sys
sys.path.insert(0, "/usr/lib/ocf/lib/kvmha")
from kvmha.cluster.state.host_labels import gather_mislabelled
from kvmha.host import Host
print("wrong labels:", ", ".join(gather_mislabelled(Host())) or "none")'
    agent promote || true
    echo "role $(drbdadm role r0), enforcing $(cat $selinux/enforce)"
    echo 0 > $selinux/enforce
    dmesg | grep -E 'helper command|scontext=[^ ]*:drbd_t' || true
done
