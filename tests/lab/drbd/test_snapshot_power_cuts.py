"""Either node loses its power during a backup that is read from thin snapshots.

The first node has the repository, so it loses what it had not yet written to its disk too.
"""

from __future__ import annotations

import pytest

from kvmha.host import Host
from kvmha.store.files import RESTIC_CACHE
from tests.lab.cluster_backups import KEY
from tests.lab.drbd.pair import GUEST, Pair
from tests.lab.drbd.test_story import boot_of
from tests.lab.drbd.thin_pair import REPOSITORY, back_up, listed, on_thin_volumes, restore_backup, sha256, write

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.covers("kvmha/actions/guest_data/", "kvmha/features/backup/", "kvmha/features/snapshots/"),
]

HAS_METADATA_SNAPSHOT = "dmsetup status vg-pool-tpool | grep -qv ' - rw '"

MOMENTS = {
    "data are stored": ("repository", f"find {REPOSITORY}/data -type f -newer /run/begun | grep -q ."),
    "snapshots are compared": ("reader", HAS_METADATA_SNAPSHOT),
    "the snapshot is made": ("reader", "pgrep -x lvcreate"),
}
"""By moment of a backup: the node on which it can be seen, and the command that sees it."""

NEW_DATA = ("dd", "if=/dev/urandom", "of=/dev/drbd0", "bs=4M", "seek=1", "count=6", "oflag=direct")
"""More than restic puts into one file."""

THIN_DELTA = "/usr/local/sbin/thin_delta"
SLOW_DELTA = '#!/bin/sh\n[ "$1" = --version ] || sleep 5\nexec /usr/sbin/thin_delta "$@"\n'
"""It takes seconds, as on a large volume. On this small one it would end before the power is cut."""


@pytest.fixture(scope="module")
def thin(uml_lab):
    with on_thin_volumes(Pair(uml_lab, Host())) as pair:
        back_up(pair)
        for node in pair.nodes:
            pair.run(node, "sh", "-c", 'cat > "$0" && chmod 755 "$0" && sync', THIN_DELTA, given=SLOW_DELTA)
        yield pair
        pair.restore()
        for node in pair.nodes:
            pair.run(node, "rm", THIN_DELTA)


@pytest.mark.parametrize(
    ("moment", "role"),
    [
        # Each moment once, and with the other node in the soak.
        pytest.param(moment, role, marks=() if role == chosen else pytest.mark.soak)
        for moment, chosen in zip(MOMENTS, ("home", "reader", "home"))
        for role in ("reader", "home")
    ],
)
def test_a_power_cut_spoils_no_backup_and_the_next_one_cleans_up(thin, moment, role, tmp_path):
    (home, reader) = thin.sides()
    server = thin.nodes[0]
    log = tmp_path / "backup.txt"
    nodes = {"home": home, "reader": reader, "repository": server}
    older = sha256(thin, home)
    write(thin, f"{moment} {role}".replace(" ", "-"), 0, 90)
    thin.run(home, *NEW_DATA)
    newer = sha256(thin, home)
    boot = boot_of(thin)

    thin.run(server, "touch", "/run/begun")
    pid = thin.host.start(*thin.lab.enter_argv(home, "kvmha", "backup", "run", GUEST), log=str(log))
    observer, condition = MOMENTS[moment]
    thin.run(nodes[observer], "sh", "-c", f"until {condition}; do sleep 0.1; done", timeout=300)
    thin.lab.power(nodes[role], "off")

    thin.wait("the node has power again", lambda: thin.lab.leader(nodes[role]))
    thin.lab.wait_booted(nodes[role])
    assert thin.host.wait(pid, timeout=600) is not None
    print(nodes, log.read_text())
    thin.wait("the pair is well", thin.is_well)
    assert (thin.wait("the guest answers", lambda: boot_of(thin)) == boot) == (role == "reader")
    home, reader = thin.sides()
    assert sha256(thin, home) == sha256(thin, reader) == newer
    assert sha256(thin, server, restore_backup(thin)) in (older, newer)

    assert back_up(thin)[1] == reader
    assert sha256(thin, server, restore_backup(thin)) == newer
    check = ("restic", "check", "--read-data", "--no-lock", "--repo", REPOSITORY, "--password-file", KEY)
    thin.run(server, *check, timeout=600)
    assert len(listed(thin, "backup")) == 1
    for node in thin.nodes:
        assert thin.run(node, "sh", "-c", "pgrep -l restic; ls /dev/vg").out.split() == ["web1"]
        assert thin.run(node, "lvs", "--noheadings").out.count("-kvmha-") <= 1
        thin.run(node, "sh", "-c", HAS_METADATA_SNAPSHOT, ok=(1,))


def test_the_next_backup_is_whole_after_the_repository_has_lost_the_last_one(thin):
    server = thin.nodes[0]
    thin.run(thin.sides()[0], *NEW_DATA)
    # The names of new files reach the disk within 5 s, and their data after this time: 30 s by default.
    thin.run(server, "sh", "-c", "sync; sysctl vm.dirty_expire_centisecs=60000")
    back_up(thin)
    thin.host.sleep(10)
    thin.lab.power(server, "off")
    thin.wait("the node has power again", lambda: thin.lab.leader(server))
    thin.lab.wait_booted(server)
    thin.wait("the pair is well", thin.is_well)
    assert thin.run(server, "find", f"{REPOSITORY}/index", "-type", "f", "-empty").out

    # The locks that the power cuts before have left hold for half an hour.
    thin.run(server, "restic", "unlock", "--remove-all", "--repo", REPOSITORY, "--password-file", KEY)
    home, reader = thin.sides()
    assert back_up(thin)[1] == reader
    thin.run(server, "rm", "-rf", RESTIC_CACHE.path)
    assert sha256(thin, server, restore_backup(thin)) == sha256(thin, home)

    # As docs/backup.md has it.
    thin.run(server, "find", REPOSITORY, "-type", "f", "-empty", "-delete")
    for verb in ("rebuild-index", "check"):
        thin.run(server, "restic", verb, "--repo", REPOSITORY, "--password-file", KEY, timeout=600)
