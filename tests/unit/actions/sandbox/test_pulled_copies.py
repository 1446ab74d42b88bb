"""A backup that came from another site reaches nothing of this host, whichever command reads it."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from kvmha.actions.backup_store.stored_pieces import read_files
from kvmha.actions.sandbox.copy_group import PROOF, TRY, plan_copy
from kvmha.tools.domain import parse_tree
from tests.unit.features.restore.stored import BACKUP, domain

DEVICES = "<emulator>/srv/qemu</emulator><interface type='direct'><source dev='eth0'/></interface>"


@pytest.mark.parametrize("use", [PROOF, TRY])
@pytest.mark.parametrize(("pulled_at", "paths"), [(0.0, 2), (2000.0, 0)])
def test_only_the_copy_of_an_own_backup_keeps_the_files_of_the_host(use, pulled_at, paths):
    xml = domain(DEVICES, os="<kernel>/srv/vmlinuz</kernel>")
    copy = plan_copy("web1", use, BACKUP.replace(pulled_at=pulled_at), xml, {}, "", has_agent=False)
    assert copy.xml.count("/srv/") == paths
    assert [len(parse_tree(copy.xml).findall(f"devices/{tag}")) for tag in ("disk", "interface")] == [1, 1]


def test_a_link_among_the_files_of_a_backup_is_not_followed(tmp_path):
    (tmp_path / "own").write_text("of this host")

    def restore(_backup, folder, **_how):
        Path(folder, "domain.xml").write_text("<domain/>")
        Path(folder, "nvram").symlink_to(tmp_path / "own")

    assert read_files(SimpleNamespace(restore=restore), BACKUP) == {"domain.xml": b"<domain/>"}
