cluster: demo
nodes:
  - name: n1
    addresses: [10.77.0.11]
    memory: 32768
    fencing: {agent: fence_ipmilan, options: {ip: 10.77.9.11, username: kvmha, password: kvmha, lanplus: 1}}
  - name: n2
    addresses: [10.77.0.12]
    memory: 32768
    fencing: {agent: fence_ipmilan, options: {ip: 10.77.9.12, username: kvmha, password: kvmha, lanplus: 1}}
replication: {version: "8.4", primary: resource}
pools:
  - {name: fast, drbd: vg0/pool, ports: 7800-7899}
  - {name: slow, drbd: vg1/pool, ports: 7900-7999}
backup: {repository: /srv/shared/repository}
