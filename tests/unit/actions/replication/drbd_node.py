"""A machine of dicts with a replica of DRBD, for the verbs of kvmha drbd."""

from __future__ import annotations

from kvmha.cli.main import main
from kvmha.tools import drbd
from kvmha.tools.pacemaker import cib, promotion_constraints
from tests import replies
from tests.fakes import FakeHost

COMMON = "66389A5C7B517562"
ONE = "16BD152E83A22EB8"
OTHER = "B09805DDEAE622E4"
CONNECT = ("drbdadm", "connect", "r1")
DISCARD = ("drbdadm", "connect", "--discard-my-data", "r1")
WHOLE = ("drbdadm", "invalidate", "r1")
VERIFY = ("drbdadm", "verify", "r1")
FORCE = ("drbdsetup", "primary", "0", "--force")
ASK = replies.argv("n2", "drbd-replica")
DUMP = """<config><resource name="r1">
<host name="n1"><volume vnr="0"><device minor="0">/dev/drbd0</device><disk>/dev/b</disk></volume></host>
<host name="n2"><volume vnr="0"><device minor="0">/dev/drbd0</device><disk>/dev/b</disk></volume></host>
</resource></config>"""
FENCED = """<cib><master id="drbd-r1-clone"><primitive id="drbd-r1" type="DRBD"><instance_attributes id="a">
<nvpair id="b" name="drbd_resource" value="r1"/></instance_attributes></primitive></master>
<rsc_location id="drbd-fence-r1-n1-n2" rsc="drbd-r1-clone"><rule id="c" score="-INFINITY">
<expression id="d" attribute="#uname" operation="eq" value="n1"/></rule></rsc_location></cib>"""


class Node(FakeHost):
    """n1 with one replica of DRBD 8.4."""

    def __init__(self) -> None:
        super().__init__()
        self.role = "Secondary"
        self.disk = "UpToDate"
        self.connection = "Connected"
        self.peer_role = "Secondary"
        self.peer_disk = "UpToDate"
        self.replication = "Established"
        self.out_of_sync = 0
        self.generation = f"{COMMON}:{'0' * 16}"
        self.is_up = True
        self.files["/proc/drbd"] = b"version: 8.4.11\n"
        self.files["/proc/sys/kernel/hostname"] = b"n1\n"
        self.files["/var/lib/kvmha/drbd/r1"] = b"node x Secondary 500.0 0\npeer n2 equal Primary 500.0 0\n"
        for statistics in (True, False):
            for name in ("r1", ""):
                self.commands[drbd.events_argv(name, statistics=statistics)] = lambda: self.events
        self.commands[drbd.events_argv("r9", statistics=True)] = (10, "", "")
        self.commands[("drbdadm", "dump-xml", "r1")] = DUMP
        self.commands[("drbdadm", "get-gi", "r1")] = lambda: f"{self.generation}:{'0' * 16}:{'0' * 16}:1:1:0:0:0:0:0\n"
        self.commands[promotion_constraints.query_argv()] = (102, "", "not connected")
        self.commands[cib.query_argv()] = (102, "", "not connected")

    def wall_clock(self) -> float:
        return 600.0 + self.clock - 1000.0

    @property
    def events(self):
        if not self.is_up:
            return "exists -\n"
        return (
            f"exists resource name:r1 role:{self.role} suspended:no\n"
            f"exists connection name:r1 peer-node-id:0 connection:{self.connection} role:{self.peer_role}\n"
            f"exists device name:r1 volume:0 minor:0 disk:{self.disk} size:102400\n"
            f"exists peer-device name:r1 peer-node-id:0 volume:0 replication:{self.replication} "
            f"peer-disk:{self.peer_disk} resync-suspended:no received:0 out-of-sync:{self.out_of_sync}\nexists -\n"
        )

    def parts(self) -> None:
        """Let both sides be written without each other."""
        self.connection = "StandAlone"
        self.replication = "Off"
        self.peer_role = "Unknown"
        self.generation = f"{ONE}:{COMMON}"
        self.out_of_sync = 7168
        self.peer_disk = "Outdated"
        self.files["/var/lib/kvmha/drbd/r1"] = b"node x Secondary 540.0 0\npeer n2 parted Primary 540.0 540.0\n"
        self.commands[ASK] = lambda: replies.answer(self.other)

    other = {  # noqa: RUF012
        "node": "n2", "resource": "r1", "role": "Primary", "disks": ["UpToDate"], "connections": ["StandAlone"],
        "current": [OTHER], "base": [COMMON], "changed_kib": 20480, "promoted_at": 480.0, "a_later_field": 1,
    }  # fmt: skip

    def meets(self) -> str:
        self.connection = "Connected"
        self.replication = "SyncTarget"
        self.peer_role = "Primary"
        self.peer_disk = "UpToDate"
        self.disk = "Inconsistent"
        self.out_of_sync = 20480
        for second in range(1, 5):
            self.after(second, lambda: setattr(self, "out_of_sync", max(self.out_of_sync - 5120, 0)))
        self.after(5.0, lambda: self.__dict__.update(disk="UpToDate", replication="Established"))
        return ""


def run(host: FakeHost, *words: str) -> int:
    return main(["drbd", *words], host)


def alone(host: Node) -> None:
    host.connection = "Connecting"
    host.replication = "Off"
    host.peer_role = "Unknown"
    host.out_of_sync = 512
    host.files["/var/lib/kvmha/drbd/r1"] = b"node x Secondary 500.0 0\npeer n2 ahead Primary 540.0 530.0\n"
