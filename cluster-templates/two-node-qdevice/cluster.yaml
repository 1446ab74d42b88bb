# A cluster of two hosts with a third machine that votes, and with DRBD 9, complete.
# man kvmha-cluster.yaml explains every field.
#
# The quorum device (qnetd) sees both nodes: in a split it gives its vote to one half, and the other half knows that it
# lost. So nobody races to fence, and a node that is cut off from everything does nothing rather than fence its healthy
# peer. Put it on a machine of a third place, reached over another path; it needs no more than a Raspberry Pi.

cluster: demo

nodes:
  - name: n1
    addresses: [10.77.0.11, 10.77.1.11]
    migration_address: 10.77.2.11
    # The server room, with which the node and its fence device are lost: kvmha whatif lose-room east.
    room: east
    fencing:
      agent: fence_redfish
      options: {ip: 10.77.9.11, username: kvmha, password: kvmha, ssl_insecure: 1, systems_uri: /redfish/v1/Systems/1}

  - name: n2
    addresses: [10.77.0.12, 10.77.1.12]
    migration_address: 10.77.2.12
    room: west
    fencing:
      agent: fence_redfish
      options: {ip: 10.77.9.12, username: kvmha, password: kvmha, ssl_insecure: 1, systems_uri: /redfish/v1/Systems/1}

quorum:
  device:
    host: 10.77.9.5
    # Only if it stands with a node, and not at a third place as it should:
    # room: east
    # One vote for one half of a split. lms keeps the last node that the device sees, and then everything hangs on it.
    algorithm: ffsplit
    port: 5403
    tls: "on"
    # Milliseconds: after which the device counts as lost, and for how long a change of the membership waits for it. A
    # failover waits until qnetd has given up the dead node, which takes it 1.2 times the timeout.
    timeout: 4000
    sync_timeout: 12000
    # Which half wins an even split: that of the lowest node id.
    tie_breaker: lowest
  wait_for_all: no

# Where a management controller does not answer, because its host lost all power: the node's own watchdog, without any
# disk. A node without quorum is reset by it; the others wait for that (stonith_watchdog_timeout). It must be slower than
# the quorum device's sync_timeout, while which a healthy node has no quorum.
sbd:
  watchdog: /dev/watchdog
  module: iTCO_wdt
  watchdog_timeout: 15
  stonith_watchdog_timeout: 30
  delay_start: yes
  level: 2

timing:
  token: 2000
  # All that follows from the token may be set by itself, in milliseconds.
  consensus: 600
  join: 50
  knet_ping_interval: 400
  knet_ping_timeout: 800
  knet_pong_count: 2
  # More than once the usual time for every operation is for hosts that are emulated themselves.
  patience: 1

migration:
  transport: ssh

replication:
  version: "9"
  link: 1

drbd:
  - name: web1
    minor: 0
    disk: /dev/vg0/web1
    port: 7788

guests:
  - name: web1
    config: /etc/kvmha/guests/web1.xml
    memory: 2048
    vcpu: 2
    prefers: n1
    disks: [web1]
    service: {probe: "tcp://10.77.0.51:22"}

floating_ips:
  - name: vip
    ip: 10.77.0.100
    cidr_netmask: 24
    nic: br0
    follows: web1

# Who gets alerts. Without this field, status is reduced; "notify: none" says that you want none.
# notify: {mail: [operators@example.org], smtp: {host: mail.example.org}, report: "07:00"}
