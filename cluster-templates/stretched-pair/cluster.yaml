# One of two sites that share tickets, complete: this file makes the cluster of the site paris. The site lyon has a file
# of its own, with its own nodes and addresses, `here: lyon`, and the same sites, arbitrators and tickets.
# man kvmha-cluster.yaml explains every field.
#
# Between the sites there is no fencing that could be trusted: whoever cannot be reached cannot be powered off. So a
# ticket decides which site runs a guest. It expires where it cannot be renewed, and only then does the other site get
# it. The arbitrator at a third place makes a majority with either site. How the data gets from one site to the other is
# not part of this: replicate it with the storage, or with DRBD's protocol A and a proxy.
# docs/between-sites.md has the steps.

cluster: paris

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

# A poison pill on the site's storage, where the controllers do not answer.
sbd:
  devices: [/dev/disk/by-id/wwn-0x6001405a1b2c3d4e]
  watchdog: /dev/watchdog
  watchdog_timeout: 10
  msgwait: 20

booth:
  here: paris
  # The interface of this site's address, and the length of its prefix.
  nic: br0
  cidr_netmask: 24
  sites:
    - {name: paris, address: 10.77.0.90}
    - {name: lyon, address: 10.78.0.90}
  arbitrators: [10.79.0.90]
  port: 9929
  tickets:
    - name: ticket-paris
      # A site that loses contact keeps the ticket for so many seconds; the other site gets it after that.
      expire: 300
      # For so many seconds more it waits, while the site that lost the ticket fences or stops what ran there: longer than
      # that takes, or a guest runs twice.
      acquire_after: 120
      timeout: 10
      retries: 5
      # Who loses the ticket fences the nodes that still run its guests: a clean stop may hang.
      loss_policy: fence
    - name: ticket-lyon

migration:
  transport: tls

guests:
  - name: web1
    config: /etc/kvmha/guests/web1.xml
    memory: 2048
    vcpu: 2
    prefers: n1
    # Runs here while this site holds the ticket.
    ticket: ticket-paris

  - name: web2
    config: /etc/kvmha/guests/web2.xml
    memory: 2048
    vcpu: 2
    prefers: n2
    ticket: ticket-lyon

  - name: monitoring
    config: /etc/kvmha/guests/monitoring.xml
    memory: 1024
    vcpu: 1

floating_ips:
  - name: vip
    ip: 10.77.0.100
    cidr_netmask: 24
    nic: br0
    follows: web1

# Who gets alerts. Without this field, status is reduced; "notify: none" says that you want none.
# notify: {mail: [operators@example.org], smtp: {host: mail.example.org}}
