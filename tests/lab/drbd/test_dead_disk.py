"""On the pair of getting started, n1's disk dies, then n1 loses its links, and the disk is replaced by the manual."""

from __future__ import annotations

import re

import pytest

from tests.lab import mail_server
from tests.lab.drbd.writing_pair import writing, writing_lab

__all__ = ["writing", "writing_lab"]

pytestmark = [
    pytest.mark.slow(rare="a dead disk below real DRBD, a split, and the kernel's leftovers of a volume group"),
    pytest.mark.covers("kvmha/features/apply/", "kvmha/actions/pools/", "kvmha/resources/drbd/"),
]

# The unit runs that file at each boot too, so the disk stays dead after the fencing.
FAIL = """\
set -e
cat >/root/disk.sh <<'END'
sectors=$(blockdev --getsz /dev/mapper/vg0-pool_tdata)
dmsetup suspend --nolockfs --noflush vg0-pool_tdata
dmsetup reload vg0-pool_tdata --table "0 $sectors error"
dmsetup resume vg0-pool_tdata
END
cat >/etc/systemd/system/lab-disk.service <<END
[Unit]
After=lab-volumes.service lab-pools.service
Before=pacemaker.service
[Service]
Type=oneshot
ExecStart=sh -e /root/disk.sh
END
ln -sf ../lab-disk.service /etc/systemd/system/multi-user.target.wants/
sync
sh -e /root/disk.sh
"""

# The nodes have no disk to spare.
INSERT = """\
set -e
truncate --size "$(blockdev --getsize64 /dev/ubdb)" /var/tmp/new.img
echo 'losetup --find /var/tmp/new.img; vgchange --activate y vg0' >/root/disk.sh
losetup --find --show /var/tmp/new.img
"""


def are_online(pair):
    status = pair.status()
    return status is not None and all(each.is_online and not each.is_pending for each in status.nodes)


@pytest.fixture
def inbox(writing, tmp_path):
    with mail_server.notified(writing.lab, tmp_path) as inbox:
        yield inbox
        print(*inbox.read(), sep="\n", file=writing.log)


def list_disk_mails(inbox):
    """The split has mails of its own."""
    return [subject.partition(" (")[0] for subject in inbox.list_subjects() if "disk" in subject]


def test_no_guest_restarts_from_the_failure_of_a_disk_to_its_replacement(writing, inbox, request):
    pair = writing
    before = pair.look()
    on_n1 = [name for name, guest in before.items() if guest.node == "n1"]
    assert 0 < len(on_n1) < len(before)
    boots = {node: pair.lab.leader(node) for node in pair.nodes}

    pair.lab.story.touch("n1")
    pair.run("n1", "sh", "-c", FAIL)
    pair.wait("all guests are on n2", lambda: all(list(each) == ["n2"] for each in pair.find_processes().values()))
    alone = pair.assert_went_on(before, migrated=on_n1)
    assert "kvmha pool repair n1 --device" in " ".join(pair.type("n2", "kvmha status", ok=(1,)).split())
    cause = "n1: the disk of pool fast has failed"
    pair.wait("the cause is told", lambda: list_disk_mails(inbox))
    assert [subject.partition(" (")[0] for subject in inbox.list_subjects()] == [f"demo: {cause}"]

    pair.lab.cut("n1")
    pair.wait("a host is fenced", lambda: any(pair.lab.leader(node) != boots[node] for node in boots))
    assert pair.lab.leader("n2") == boots["n2"]
    pair.lab.heal("n1")
    pair.back("n1")
    pair.wait("n1 has joined", lambda: are_online(pair))
    pair.assert_went_on(alone)

    page = (request.config.rootpath / "docs/disks.md").read_text()
    (command,) = re.findall(r"^    (kvmha pool repair n1 --device) \S+$", page, re.MULTILINE)
    device = pair.run("n1", "sh", "-c", INSERT).out.strip()
    assert "remove what is left of the volume group vg0 on n1" in pair.type("n2", f"{command} {device}")
    pair.assert_well()
    assert pair.run("n1", "pvs", "--noheadings", "-o", "pv_name", "--select", "vg_name=vg0").out.split() == [device]
    # They may have gone back to the host that they prefer.
    pair.assert_went_on(alone, migrated=on_n1)
    assert pair.lab.leader("n2") == boots["n2"]
    pair.wait("it is over", lambda: len(list_disk_mails(inbox)) > 1)
    assert list_disk_mails(inbox) == [f"demo: {cause}", f"demo: over: {cause}"]
