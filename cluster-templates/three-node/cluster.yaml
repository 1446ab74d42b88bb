# A cluster of three hosts, with shared storage and with DRBD 9, complete. Copy it, change it, then:
#
#     kvmha cluster check cluster.yaml
#     kvmha cluster render cluster.yaml --out DIR
#
# man kvmha-cluster.yaml explains every field. A wrong one is named with its line; most may be left out.

# Letters, digits, _ and -, at most 32.
cluster: demo

nodes:
    # What `uname -n` says on the host, with or without its domain.
  - name: n1
    # One address for each corosync link, the same number on every node. Give the links switches of their own.
    # Link 0 carries all while it works; pcs talks to the node by this address, too.
    addresses: [10.77.0.11, 10.77.1.11]
    # Guests move over this network, which is none of corosync's: a guest's memory fills a link for seconds.
    migration_address: 10.77.2.11
    # What guests may use of this host: MiB, and virtual CPUs.
    memory: 57344
    vcpu: 32
    # What it has for them by name, as their definitions name it: bridges and networks, devices of its own (the dongle of
    # licence1), folders or volume groups with disks that are not on DRBD, models and features of its processors.
    # kvmha status and kvmha whatif compare; what no node says is not looked at, and that is said.
    networks: [br0]
    devices: ["0529:0001"]
    storage: [/srv/guests]
    cpu: [Skylake-Server]
    # How the others power this node off: its management controller first, and the sockets that it is plugged into where
    # that does not answer, for a controller dies together with its host's power. Devices of one level act together.
    # Options as in `pcs stonith describe fence_ipmilan`; pcmk_host_list is set for you.
    fencing:
      - agent: fence_ipmilan
        options: {ip: 10.77.9.11, username: kvmha, password: kvmha, lanplus: 1, cipher: 3, power_wait: 0}
      - name: socket-a-n1
        agent: fence_apc_snmp
        level: 2
        options: {ip: 10.77.9.31, port: 1, community: kvmha}
      - name: socket-b-n1
        agent: fence_apc_snmp
        level: 2
        options: {ip: 10.77.9.32, port: 1, community: kvmha}

  - name: n2
    addresses: [10.77.0.12, 10.77.1.12]
    migration_address: 10.77.2.12
    memory: 57344
    vcpu: 32
    networks: [br0]
    devices: ["0529:0001"]
    storage: [/srv/guests]
    cpu: [Skylake-Server]
    fencing:
      - agent: fence_ipmilan
        options: {ip: 10.77.9.12, username: kvmha, password: kvmha, lanplus: 1, cipher: 3, power_wait: 0}
      - name: socket-a-n2
        agent: fence_apc_snmp
        level: 2
        options: {ip: 10.77.9.31, port: 2, community: kvmha}
      - name: socket-b-n2
        agent: fence_apc_snmp
        level: 2
        options: {ip: 10.77.9.32, port: 2, community: kvmha}

  - name: n3
    id: 3  # needed once a node before it has left
    addresses: [10.77.0.13, 10.77.1.13]
    migration_address: 10.77.2.13
    memory: 57344
    vcpu: 32
    networks: [br0]
    devices: []
    storage: [/srv/guests]
    cpu: [Skylake-Server]
    fencing:
      - agent: fence_ipmilan
        options: {ip: 10.77.9.13, username: kvmha, password: kvmha, lanplus: 1, cipher: 3, power_wait: 0}
      - name: socket-a-n3
        agent: fence_apc_snmp
        level: 2
        options: {ip: 10.77.9.31, port: 3, community: kvmha}
      - name: socket-b-n3
        agent: fence_apc_snmp
        level: 2
        options: {ip: 10.77.9.32, port: 3, community: kvmha}

# Milliseconds without corosync's token after which a node counts as lost. The others then have to agree on
# that, which takes 1.2 times as long again. Shorter finds a dead node sooner, and takes a stall of the
# network or of a host for a death more easily.
timing:
  token: 1300
  # A fenced node gets its power back while its guests start elsewhere. With at-once they wait until it has it.
  power_on: later

# What the network between the nodes is: its MTU is compared on every link by `kvmha cluster check --live`.
network:
  link_mode: passive
  mtu: 1500
  crypto_cipher: aes256
  crypto_hash: sha256

migration:
  # tls and ssh encrypt what the two libvirt daemons say to each other; tcp does not.
  transport: tls
  # n1 is n1-mig on the migration network.
  suffix: -mig
  # What that network really moves, MiB/s, and how many guests share it at a time.
  bandwidth: 1100
  limit: 2
  # A guest whose move does not come to its end runs on where it is; restart has the cluster stop and start it.
  given_up: stay

# Disks that are replicated between two nodes; the third one has no copy, and votes. Guests whose disks lie on shared
# storage need nothing of this.
replication:
  version: "9"
  link: 1
drbd:
    # /dev/drbd0; the guest's domain XML names it as its disk.
  - name: web2
    minor: 0
    disk: /dev/vg0/web2
    port: 7788
    nodes: [n1, n2]
    diskless: [n3]

# Properties and defaults that are to be other than the templates have them.
properties:
  cluster-recheck-interval: 5min
resource_defaults:
  migration-threshold: 3

guests:
  - name: web1
    # The domain XML, under the same path on every node. With `definition: guests/web1.xml` instead, a path beside this
    # file, the cluster keeps it for all nodes; memory, vcpu and disks then come from it.
    config: /etc/kvmha/guests/web1.xml
    memory: 4096
    vcpu: 2
    # Where it starts when it may choose; after a failover it stays where it is.
    prefers: n1
    # Not on one node with the other one, as long as there are two.
    apart_from: [web2]
    # For the forecast of its moves: how long it may stand still, and how much memory it changes in a second.
    downtime_limit: 300
    dirty_rate: 50
    # For the prediction of its recovery: from QEMU's start to an answer, and how long it may be away at most.
    boot_time: 20
    recovery_limit: 120
    # It is restarted if its service keeps failing, and after a shutdown from inside unless it has on_shutdown: stop.
    service: {probe: "http://10.77.0.51:80/", interval: 60, timeout: 20}
    # A noisy guest without config takes limits: {iops: 200, throughput: 50MiB, bandwidth: 100Mbit, cpu: 50%}.

  - name: web2
    config: /etc/kvmha/guests/web2.xml
    memory: 4096
    vcpu: 2
    prefers: n2
    # It runs where this disk is primary. Two sides are primary only while the guest moves.
    disks: [web2]
    service: {probe: "tcp://10.77.0.52:80"}

  - name: db1
    config: /etc/kvmha/guests/db1.xml
    memory: 16384
    vcpu: 8
    # The more important guest gets the room where not all fit.
    priority: 10
    prefers: n3
    # Where it may run at all; everywhere if this is left out.
    nodes: [n2, n3]
    # How long it takes to shut down by itself; its power is cut after that.
    shutdown_time: 180
    # Its NFS server keeps the locks of a lost node for so many seconds; its start waits for that.
    lock_time: 90
    # Further parameters of ocf:kvmha:VirtualDomain.
    options: {migrate_options: --auto-converge}
    # What is different in its backups. A guest with every: never has none.
    backup: {every: 1h, freeze: yes, without: [vdb]}

  - name: licence1
    config: /etc/kvmha/guests/licence1.xml
    memory: 1024
    vcpu: 1
    # A guest with a device of its host cannot move live; it is shut down and started elsewhere.
    migrate: no
    # With no other node left it stays down, for what runs in both must never fail together.
    never_with: [db1]

floating_ips:
    # An address that prefers a node, or goes anywhere if it prefers none.
  - name: vip
    ip: 10.77.0.100
    cidr_netmask: 24
    nic: br0
    prefers: n1
    # Further parameters of ocf:kvmha:FloatingIP.
    options: {check_gateway: 10.77.0.1}

    # An address that is always where a guest is, and starts after it.
  - name: vip-db1
    ip: 10.77.0.101
    cidr_netmask: 24
    nic: br0
    follows: db1

# Who gets alerts: one for each cause, and one when it is over.
notify:
  mail: [operators@example.org]
  smtp: {host: 10.77.0.1, tls: "off"}
  # With a login: {host: mail.example.org, sender: cluster@example.org, user: kvmha, password_file: /etc/kvmha/smtp.key}
  # webhooks:
  #   - {url: "https://chat.example.org/hook", token: sesame}
  #   - {url_file: /etc/kvmha/pager.url, token_file: /etc/kvmha/pager.key}

# Programs of your own that Pacemaker calls on each event.
alerts:
  - name: mail
    path: /usr/share/pacemaker/alerts/alert_smtp.sh.sample
    recipients: [operators@example.org]
    options: {email_sender: cluster@example.org}
    timeout: 30

# What every node is set up with beside the cluster.
hosts:
  time_servers: [10.77.0.1]
  # Of 2 MiB each; for guests that use them.
  hugepages: 0
  panic: 10
  firewall: yes
  # Prometheus.
  metrics_from: [10.77.0.1]
  power_button: ignore

# All guests are backed up with restic. Its password is in a file on every node, and nowhere in the cluster.
backup:
  repository: sftp:backup@nas:/srv/guests
  # A copy of each backup at another place.
  offsite: s3:https://s3.example.org/guests
  password_file: /etc/kvmha/backup.key
  # The keys of the place above, as AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=...
  environment_file: /etc/kvmha/backup.env
  every: 24h
  # The server of the second one lets nothing be removed: see backup.md.
  append_only: [offsite]
  keep: {within: 3d, by_hand: 30, hourly: 24, daily: 7, weekly: 5, monthly: 12, yearly: 0}
  # How often a guest is started from its backup, to prove that the backup works.
  prove: 30d
  # By the nodes' clocks.
  window: 22:00-06:00

# Local snapshots of the guests' disks.
snapshots: {every: 30m, keep: 4, images: no}

# If another site keeps replicas of the guests from these backups: see second-site.md. Its repository is for the way back.
# site: {standby: lyon, hosts: [b1, b2], repository: 'sftp:reader@nas-b:/srv/copy'}

# With a UPS that NUT watches, the cluster shuts down before the battery is empty: see power.md.
# power: {ups: ups@nas, login: {user: monitor, password: secret}, warning_time: 300}

# New guests get the processor and the machine type that all nodes have, or these: see new-guests.md.
# new_guests: {cpu: x86-64-v3, machine: pc-q35-7.2}
