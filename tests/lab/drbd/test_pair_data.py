"""A backup, a moved disk and a cold start on the pair of getting started."""

from __future__ import annotations

import re

import pytest

from tests.lab.cluster_backups import KEY, closed_window
from tests.lab.drbd.counting_image import read_records
from tests.lab.drbd.writing_pair import GUESTS, writing, writing_lab

pytestmark = pytest.mark.covers("kvmha/features/power/")

__all__ = ["writing", "writing_lab"]

QUOTED_LOSS = re.compile(r"in the last ((?:\d+ (?:h|min|s) )+)")
SECONDS = {"h": 3600, "min": 60, "s": 1}


@pytest.mark.slow(rare="a restore to DRBD under AppArmor; tests/backups has the restores to files")
def test_a_guest_is_backed_up_while_it_writes_and_goes_on_from_there_after_its_restore(writing):
    pair = writing
    for node in pair.nodes:
        pair.run(node, "install", "-m", "600", "/dev/stdin", KEY, given="password\n")
    # n1 is the file server too.
    pair.type_page("    n1# ssh-copy-id -i /root/.ssh/id_ed25519 n1")
    section = f"backup: {{repository: 'sftp:n1:/var/backups/guests', every: 24h, window: {closed_window()}}}\n"
    pair.run("n1", "tee", "--append", "/root/cluster.yaml", given=section)
    pair.type("n1", "kvmha cluster apply cluster.yaml")

    before = pair.look()
    pair.type(before["web2"].node, "kvmha backup run web2")
    after = pair.assert_went_on(before)

    pair.type("n2", "kvmha guest stop web2")
    pair.type("n2", "kvmha backup restore web2 --confirm web2")
    assert pair.primaries("web2-vda") == ()
    (restored,) = read_records(pair.lab, "n1", ["/dev/vg0/web2-vda"])
    assert len(before["web2"].records) <= len(restored) < len(after["web2"].records)
    assert restored == after["web2"].records[: len(restored)]

    pair.type("n2", "kvmha guest start web2")
    pair.assert_went_on({**after, "web2": after["web2"].replace(records=restored)}, restarted=("web2",))
    pair.assert_well()


@pytest.mark.slow(rare="after a power failure, the host with the old data is the first to boot")
def test_the_old_host_boots_first_quotes_the_whole_loss_and_a_moved_disk_stays_moved(writing):
    pair = writing
    before = pair.look()
    noted = ("cat", "/var/lib/kvmha/drbd-equal.json")
    pair.wait("n2's timer has seen equal replicas", lambda: all(name in pair.ask("n2", *noted) for name in GUESTS))
    power_off(pair, "n2")
    left = pair.host.now()
    pair.type("n1", "kvmha disk move db1 vda slow")
    alone = pair.assert_went_on(before, migrated=[name for name in GUESTS if before[name].node == "n2"])
    volumes = pair.find_volumes()
    assert volumes["db1"].startswith("/dev/pools/")
    alone_s = pair.host.now() - left
    power_off(pair, "n1")

    pair.back("n2")
    for option, code in (("--dry-run", 0), ("", 1)):
        said = pair.type("n2", f"kvmha cluster start --without n1 {option}", ok=(code,))
        losses = parse_losses(said)
        assert len(losses) >= len(GUESTS), said
        assert min(losses) >= alone_s, said
    assert not any(pair.find_processes().values())

    pair.type("n2", "kvmha cluster start")
    assert pair.find_volumes() == volumes
    pair.assert_went_on(alone, restarted=GUESTS)
    pair.assert_well()


def power_off(pair, node):
    pair.run(node, "systemctl", "--no-block", "poweroff")
    pair.wait(f"{node} is off", lambda: not pair.lab.leader(node))


def parse_losses(said):
    """Return the seconds of each loss that a text quotes."""
    quotes = (re.findall(r"(\d+) (\w+)", quote) for quote in QUOTED_LOSS.findall(said))
    return [sum(int(number) * SECONDS[unit] for number, unit in quote) for quote in quotes]
