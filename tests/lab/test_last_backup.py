"""The last backup of a guest that leaves its site, asked for on another node, while Pacemaker probes its service."""

from __future__ import annotations

import pytest

from tests.backups.numbering_guest import format_sectors, parse_numbers
from tests.lab import small_guests
from tests.lab.cluster_backups import backups_of
from tests.lab.test_guest_commands import kvmha, pids
from tests.lab.test_guest_daily import has_failures

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/", "kvmha/actions/guest_data/", "kvmha/actions/sandbox/", "kvmha/features/backup/"
)

NAME = "leaver1"
DISK = "/var/lib/libvirt/images/leaver1.img"
FOLDER = "/srv/leaver"
PROBE = "/usr/local/bin/probe-leaver"

AWAY = f"/run/kvmha/shut-down/{NAME}"
SHUTDOWN_S = 12

PREPARE = f"""\
python3 -IS -c 'open("{DISK}", "wb").write(bytes.fromhex("{format_sectors(SHUTDOWN_S * 18).hex()}").ljust(64 << 20))'
printf '#!/bin/sh\\ntouch {FOLDER}/probed\\ntest ! -e {AWAY} || ! touch {FOLDER}/missed\\n' > {PROBE}
chmod 755 {PROBE}
mkdir -p {FOLDER}
"""
"""The service is away from the press of the power button on."""

CALL = f"""\
import sys
from kvmha.features.backup import last_backup
from kvmha.actions.backup_store import cluster_records
from kvmha.host import Host
host = Host()
settings, say = cluster_records.read_known(host).settings, lambda text: print(text, file=sys.stderr)
if sys.argv[1] == "give_back":
    last_backup.give_back(host, "{NAME}")
else:
    print(getattr(last_backup, sys.argv[1])(host, settings, "{NAME}", *sys.argv[2:], say).id)
"""


def call(cluster, *words):
    return cluster.run("n3", "/usr/bin/python3", "-c", CALL, *words, timeout=300).out.strip()


def numbers(cluster):
    return parse_numbers(bytes.fromhex(cluster.run("n2", "od", "-An", "-v", "-tx1", "-N1024", DISK).out))


@pytest.fixture
def guest(cluster):
    try:
        for node in cluster.nodes:
            cluster.run(node, "sh", "-ec", PREPARE)
        cluster.run("n1", "sh", "-c", f"cat > {FOLDER}/guest.xml", given=small_guests.definition(NAME, DISK))
        service = (f"service.probe={PROBE}", "service.interval=5", "service.timeout=5")
        kvmha(cluster, "n1", "add", f"{FOLDER}/guest.xml", "nodes=n2", "--override", *service)
        with backups_of(cluster, NAME, "n1", repository=f"sftp:root@n1:{FOLDER}/repository"):
            yield
    finally:
        if cluster.status("n1").resource(NAME) is not None:
            kvmha(cluster, "n1", "stop", NAME, "--force")
            kvmha(cluster, "n1", "remove", NAME)
        for node in cluster.nodes:
            cluster.run(node, "rm", "-rf", DISK, PROBE, FOLDER)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.usefixtures("guest")
def test_a_guest_leaves_and_is_given_back(cluster):
    call(cluster, "back_up_anywhere")
    cluster.wait("its service is probed", lambda: "probed" in cluster.run("n2", "ls", FOLDER).out)
    last = call(cluster, "back_up_last", "site:lyon")
    assert pids(cluster, NAME) == {}
    assert numbers(cluster)[1:3] == (1, 1)
    # Its shutdown has lasted for two monitors, and they have left the service alone.
    assert "missed" not in cluster.run("n2", "ls", FOLDER).out
    assert not has_failures(cluster, NAME)
    told = cluster.run("n2", "journalctl", "--output=cat", f"KVMHA_GUEST={NAME}", "--grep", "backed up", "--lines=1")
    assert int(told.out.split()[3]) <= 12
    cluster.run("n2", "kvmha", "backup", "restore", NAME, "--id", last, "--as", f"{FOLDER}/restored", timeout=120)
    cluster.run("n2", "cmp", f"{FOLDER}/restored/vda.img", DISK)

    assert call(cluster, "back_up_last", "site:lyon") == last
    assert "has left for another site" in kvmha(cluster, "n1", "start", NAME, ok=(2,)).err
    assert "has left for another site" in cluster.run("n1", "kvmha", "status", ok=None).out

    call(cluster, "give_back")
    cluster.wait("the guest has booted", lambda: numbers(cluster).boots == 2)
