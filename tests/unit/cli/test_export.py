"""kvmha export: the files for KubeVirt, from the definition that the cluster has."""

from __future__ import annotations

import json
import os
import subprocess

import pytest
import yaml

from kvmha.cli.main import main
from kvmha.host import Host
from tests.unit.features.guests.commands import XML, put

NOTE = "graphics vnc: reached by virtctl vnc, without its port or password"


@pytest.fixture
def cluster(guest_cluster, monkeypatch):
    """A cluster with the guest web1; the folder is on this machine."""
    put(guest_cluster, "add", "/root/web1.xml")
    real = Host()
    for name in ("exists", "list_names", "write", "remove"):
        monkeypatch.setattr(guest_cluster, name, getattr(real, name))
    return guest_cluster


def test_a_guest_is_written_and_the_rest_named(cluster, tmp_path, capsys):
    folder = tmp_path / "out"
    capsys.readouterr()
    assert main(["export", "web1", "--kubevirt", str(folder)], cluster) == 0
    assert capsys.readouterr().out == (
        f"wrote {folder}/migration-policy.yaml\nwrote {folder}/upload.sh\nwrote {folder}/virtual-machine.yaml\n"
        f"web1: {NOTE}\n"
        f"next: stop web1 in the cluster; sh {folder}/upload.sh; kubectl apply -f {folder}\n"
    )
    machine = yaml.safe_load((folder / "virtual-machine.yaml").read_text())
    assert machine["spec"]["template"]["spec"]["domain"]["memory"] == {"guest": "1024Mi"}
    assert "secret1" not in (folder / "virtual-machine.yaml").read_text()
    policy = yaml.safe_load((folder / "migration-policy.yaml").read_text())
    assert policy["spec"]["completionTimeoutPerGiB"] > 0


def test_the_disks_are_uploaded_one_by_one(cluster, tmp_path):
    assert main(["export", "web1", "--kubevirt", str(tmp_path / "out")], cluster) == 0
    programs = tmp_path / "bin"
    programs.mkdir()
    for name, script in {
        "qemu-img": 'echo "$0 $*" >>log; [ "$1" = info ] && echo \'{"virtual-size": 1073741824}\' || : >web1-vda.qcow2',
        "virtctl": 'echo "$0 $*" >>log',
    }.items():
        (programs / name).write_text(f"#!/bin/sh\n{script}\n")
        (programs / name).chmod(0o755)
    path = f"{programs}:{os.environ['PATH']}"
    subprocess.run([tmp_path / "out/upload.sh"], cwd=tmp_path, env={"PATH": path}, check=True, timeout=30)
    assert (tmp_path / "log").read_text().replace(f"{programs}/", "").splitlines() == [
        "qemu-img convert -p -f raw -O qcow2 /srv/web1.qcow2 web1-vda.qcow2",
        "qemu-img info -f qcow2 --output=json web1-vda.qcow2",
        "virtctl image-upload dv web1-vda --size=1073741824 --access-mode=ReadWriteMany --image-path=web1-vda.qcow2",
    ]


def test_the_disk_of_a_guest_that_runs_on_any_node_is_not_uploaded(cluster, tmp_path):
    assert main(["export", "web1", "--kubevirt", str(tmp_path / "out")], cluster) == 0
    (tmp_path / "crm_resource").write_text("#!/bin/sh\necho n2\n")
    (tmp_path / "crm_resource").chmod(0o755)
    done = subprocess.run([tmp_path / "out/upload.sh"], env={"PATH": str(tmp_path)}, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (1, b"web1: runs on n2 (kvmha guest stop web1)\n")


def test_a_definition_in_a_file_is_read_there(cluster, tmp_path, capsys):
    cluster.files["/etc/db1.xml"] = XML.replace("web1", "db1").encode()
    capsys.readouterr()
    assert main(["export", "db1", "--kubevirt", str(tmp_path / "db1"), "--json"], cluster) == 0
    assert json.loads(capsys.readouterr().out) == {
        "dry_run": False,
        "guest": "db1", "name": "db1", "folder": str(tmp_path / "db1"), "notes": [NOTE],
        "files": ["migration-policy.yaml", "upload.sh", "virtual-machine.yaml"],
    }  # fmt: skip


def test_bad_input_writes_nothing(cluster, tmp_path, capsys):
    (tmp_path / "notes.txt").write_text("mine")
    capsys.readouterr()
    assert main(["export", "web9", "--kubevirt", str(tmp_path / "out")], cluster) == 2
    assert main(["export", "web1", "--kubevirt", str(tmp_path)], cluster) == 2
    assert capsys.readouterr().err == (
        "kvmha: no such guest: web9 (guests: db1, web1)\n"
        f"kvmha: {tmp_path}: holds notes.txt, which kvmha did not write "
        "(give --kubevirt a folder that is new or empty)\n"
    )
    assert [path.name for path in tmp_path.iterdir()] == ["notes.txt"]


def test_a_dry_run_writes_nothing_and_refuses_a_used_folder(cluster, tmp_path, capsys):
    folder = tmp_path / "out"
    capsys.readouterr()
    assert main(["export", "web1", "--kubevirt", str(folder), "--dry-run", "--json"], cluster) == 0
    result = json.loads(capsys.readouterr().out)
    assert (result["dry_run"], len(result["files"]), folder.exists()) == (True, 3, False)
    folder.mkdir()
    (folder / "mine").write_text("")
    for out in (folder, folder / "mine" / "below"):
        assert main(["export", "web1", "--kubevirt", str(out), "--dry-run"], cluster) == 2
