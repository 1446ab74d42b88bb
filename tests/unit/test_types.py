"""mypy, as ./dev lint runs it, sees a wrong state and a wrong field."""

from __future__ import annotations

import os
import re
import subprocess
import sys

import pytest

PROGRAM = """\
from __future__ import annotations

from kvmha.policy.drbd import peer_data
from kvmha.policy.drbd.replica import CONNECTED, OUTDATED, PRIMARY, UP_TO_DATE, Peer, Replica, Volume
from kvmha.record import FieldOf


class Store:
    def update(self, name: str, **changes: FieldOf[Peer]) -> None: ...


class FileStore(Store): ...


def update(peer: Peer, **changes: FieldOf[Peer]) -> Peer:
    return peer.replace(**changes)


def use(replica: Replica, peer: Peer, volume: Volume) -> None:
    Replica(resource="r0", role=PRIMARY)
    Replica(resource="r0", role="Promoted")  # arg-type
    print(peer.connection == CONNECTED)
    print(volume.disk == "Uptodate")  # comparison-overlap
    print(peer.role == peer_data.EQUAL)  # comparison-overlap
    print(volume.disk in (UP_TO_DATE, OUTDATED, "Failed"))
    print(volume.disk in (UP_TO_DATE, CONNECTED))  # comparison-overlap
    print(volume.disk not in (UP_TO_DATE, "Faild"))  # comparison-overlap
    print(replica.replace(role="Secondary", peers=(peer,)).minors)
    replica.replace(rolle="Secondary")  # call-arg
    replica.replace(role=UP_TO_DATE)  # arg-type
    replica.replace(peers=peer)  # arg-type
    update(peer, connection=CONNECTED)
    update(peer, conection=CONNECTED)  # call-arg
    FileStore().update("n2", role=PRIMARY)
    FileStore().update("n2", role=CONNECTED)  # arg-type
    print("text".replace("t", "n"))
"""


def test_a_wrong_state_and_a_wrong_field_are_errors_and_the_right_ones_are_not(checkout, tmp_path):
    pytest.importorskip("mypy")
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)
    argv = [sys.executable, "-m", "mypy", f"--cache-dir={os.devnull}", str(program)]
    done = subprocess.run(argv, cwd=checkout, capture_output=True, text=True, check=False)
    errors = re.findall(r"^\S+:(\d+): error: .*\[([\w-]+)\]$", done.stdout, re.MULTILINE)
    lines = enumerate(PROGRAM.splitlines(), start=1)
    assert errors == [(str(number), line.partition("  # ")[2]) for number, line in lines if "  # " in line], done
