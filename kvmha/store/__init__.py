"""All that kvmha keeps: on each node's disks, and in the cluster.

One table has a row for each thing: its place, record and format, whether it is secret, and what unreadable means.
``files`` has the rows below /run, /var and /etc, ``attributes`` those of node attributes, and ``blocks`` those of
cluster properties. A row reads, writes, limits and migrates, so nothing else does.

A row only names its record, which may belong to any room: who reads hands in the class. No monitor loads the store.
"""
