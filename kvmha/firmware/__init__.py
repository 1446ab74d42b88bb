"""A guest's UEFI variables and TPM on all nodes, without shared storage.

libvirt keeps both in files of the node that runs the guest. That node packs them into a copy whenever they change, and
sends it to the other nodes; the cluster's configuration has a record of which generation is where.

Invariant: once a guest has a record, it is started only with a state that descends from one of its copies, and only
such a state becomes a copy. The state is a secret: it is in files of root, and never in the configuration or a log.
"""
