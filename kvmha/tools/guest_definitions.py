"""By this file's path, nodes of other versions see that this node's agents read the definitions of the cluster.

They list the folder through libvirt, so the file must stay here. The code is in ``tools.pacemaker.guest_definitions``.
"""
