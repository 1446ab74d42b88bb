# A cluster of two hosts that replicate their disks with DRBD 8.4, the one in Debian's kernel, complete.
# man kvmha-cluster.yaml explains every field.
#
# Two nodes cannot outvote each other: when they lose sight of one another, both try to fence, and the first
# one wins. The node with the more important guests gets a head start. Fencing has to work over a path that a split
# leaves intact. A third machine that runs qnetd spares you this: see two-node-qdevice.

cluster: demo

nodes:
  - name: n1
    addresses: [10.77.0.11, 10.77.1.11]
    migration_address: 10.77.2.11
    fencing:
      agent: fence_ipmilan
      options: {ip: 10.77.9.11, username: kvmha, password: kvmha, lanplus: 1, cipher: 3, power_wait: 0}

  - name: n2
    addresses: [10.77.0.12, 10.77.1.12]
    migration_address: 10.77.2.12
    fencing:
      agent: fence_ipmilan
      options: {ip: 10.77.9.12, username: kvmha, password: kvmha, lanplus: 1, cipher: 3, power_wait: 0}

timing:
  token: 2000
  # The head start of the first node's fencing in seconds, where the guests' priorities are equal; the side with the
  # higher priorities gets twice as much. As long as it takes to power a host off, and no longer: when the favoured node
  # really dies, its fencing waits for nothing.
  fencing_delay: 2

migration:
  transport: tls

# What all DRBD resources have in common. Link 1 carries the replication, so that it fills no link that corosync needs.
replication:
  version: "8.4"
  link: 1
  protocol: C
  fencing: resource-and-stonith
  on_io_error: detach
  # How soon a peer that went silent is noticed: seconds, and tenths of seconds for the other two.
  ping_interval: 10
  ping_timeout: 5
  timeout: 60
  # What a resynchronisation may take of the disks, MiB/s, and how `kvmha drbd verify` compares them.
  max_rate: 100
  min_rate: 20
  verify_algorithm: crc32c

# Where kvmha guest create and kvmha disk add make disks; the first pool is the default.
# pools:
#   - {name: fast, drbd: vg0/pool, ports: 7800-7899}
#   - {name: nas, folder: /srv/shared}
#   - {name: ceph, rbd: vms, user: kvmha}

# With a pool and backups of its own, this cluster can stand by for another one: see second-site.md.
# backup: {repository: 'sftp:backup@nas-b:/srv/copy'}
# site:
#   of: paris
#   hosts: [a1, a2]
#   # The other cluster's backups, by a login that can only read.
#   repository: sftp:reader@nas-a:/srv/guests
#   password_file: /etc/kvmha/paris.key
#   environment_file: /etc/kvmha/paris.env
#   guests: [shop, mail]
#   # Where the replicas' disks are. A single machine has folder: /var/lib/libvirt/images/site in its place.
#   pool: fast
#   networks: {br0: br20}
#   services: {shop: 'tcp://192.0.2.7:443'}
#   unencrypted: no
#   hook: /usr/local/sbin/move-address
#   rehearse: 90d

# Replicated disks that are set up by hand. One may have a device for DRBD's own data: metadata: /dev/vg0/web1-meta.
drbd:
    # /dev/drbd0 on both nodes; the guest's domain XML names it as its disk.
  - name: web1
    minor: 0
    disk: /dev/vg0/web1
    port: 7788

  - name: db1
    minor: 1
    disk: /dev/vg0/db1
    port: 7789
    nodes: [n1, n2]
    # Further parameters of ocf:kvmha:DRBD.
    options: {wfc_timeout: 10}

guests:
  - name: web1
    config: /etc/kvmha/guests/web1.xml
    memory: 2048
    vcpu: 2
    prefers: n1
    # It runs where this disk is primary. Both sides are primary only while the guest moves.
    disks: [web1]

  - name: db1
    config: /etc/kvmha/guests/db1.xml
    memory: 4096
    vcpu: 4
    priority: 10
    prefers: n2
    disks: [db1]

floating_ips:
  - name: vip
    ip: 10.77.0.100
    cidr_netmask: 24
    nic: br0
    follows: web1

# Who gets alerts. Without this field, status is reduced; "notify: none" says that you want none.
# notify: {mail: [operators@example.org], smtp: {host: mail.example.org}}
