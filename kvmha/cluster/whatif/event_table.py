"""The words of the events, with what each is given and what it does; light enough for ``kvmha whatif --help``."""

from __future__ import annotations

NODE = "NODE"
RESOURCE = "RESOURCE"
SIZE = "SIZE"
LINK = "LINK"
SERVER_ROOM = "ROOM"

KILL = "kill"
CUT = "cut"
STANDBY = "standby"
ONLINE = "online"
FAIL_FENCING = "fail-fencing"
MIGRATE = "migrate"
ADD_GUEST = "add-guest"
FAIL = "fail"
LINK_LOST = "link"
LOSE_STORAGE = "lose-storage"
LOSE_DEVICE = "lose-device"
LOSE_QUORUM = "lose-quorum"
LOSE_ROOM = "lose-room"
THEN = "then"
UNPLUG = "unplug"

EVENTS = {
    KILL: ((NODE,), "the node dies, and its management controller answers"),
    UNPLUG: ((NODE,), "the node and its management controller lose their mains"),
    CUT: ((NODE,), "the node keeps running and is unreachable"),
    LINK_LOST: ((NODE, LINK), "one of the node's links is lost"),
    STANDBY: ((NODE,), "the node is put into standby"),
    ONLINE: ((NODE,), "the node leaves standby"),
    FAIL_FENCING: ((NODE,), "the node cannot be fenced"),
    LOSE_STORAGE: ((NODE,), "the node loses the disks of its guests"),
    LOSE_ROOM: ((SERVER_ROOM,), "the server room is lost, with its nodes and their fence devices"),
    LOSE_DEVICE: ((), "the quorum device is gone"),
    LOSE_QUORUM: ((), "quorum is lost"),
    FAIL: ((RESOURCE,), "the resource's monitor fails"),
    MIGRATE: ((RESOURCE, NODE), "the resource is moved to the node"),
    ADD_GUEST: ((SIZE,), "one more guest of this size"),
}
