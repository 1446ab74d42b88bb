"""High availability for KVM guests on two- and three-node Pacemaker clusters."""

__version__ = "0.4.0"

# Names of things outside that agents, decisions and drills share. Every process has loaded this module already, so
# that they cost a monitor nothing.

DRBD_MAJOR = 147
"""The major number of DRBD's devices (Linux: Documentation/admin-guide/devices.txt)."""

PROMOTION_SCORE_PREFIX = "drbd-promotion-score-"
"""The node attribute with the promotion score of a DRBD resource in a plain clone; the resource's name follows."""

DUAL_PRIMARY_MARKS = "/run/kvmha/drbd-window"
"""The folder with a mark for each DRBD resource for which this node allows two primaries. A reboot ends both."""

HELD_MARKS = "drbd-held"
"""The kind of state file that marks a DRBD resource whose Primary role a guest or a command holds on this node."""

HELD_ROLE_PREFIX = "drbd-primary-"
"""The private node attribute that tells the other nodes so; the resource's name follows."""

FENCE_MARKS = "/var/lib/kvmha/drbd-fenced"
"""The folder with a mark for each DRBD resource for which this node keeps a peer from promotion, over a reboot too."""

SPLIT_BRAIN_MARKS = "/var/lib/kvmha/drbd-split-brain"
"""The folder with a mark for each DRBD resource that has a split brain, which survives a reboot."""

FAILED_DISK_MARKS = "/var/lib/kvmha/drbd-failed"
"""The folder with a mark for each DRBD resource whose disk has failed on this node, until it has one again."""

FAILED_DISK_PREFIX = "drbd-failed-"
"""The node attribute that says so; the resource's name follows."""

LACKS_DATA_MARK = "/run/kvmha/lacks-data"
"""It exists on the node of a pair whose peer has the only current data. The quorum device's heuristics ask for it."""

COPY_MARK = "secret,id=kvmha-copy,data=-"
"""An object without effect in the arguments of qemu-img or qemu-nbd: it is kvmha's work, and can be repeated."""
