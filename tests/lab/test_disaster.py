"""A lab is destroyed, and a new one gets all guests back from the repository and its password, by docs/disaster.md."""

from __future__ import annotations

import contextlib
import json
import os
import re
from xml.etree import ElementTree

import pytest
import yaml

from kvmha.host import Host
from kvmha.lab.plan import make_plan
from tests.lab import new_hosts, small_guests, typed_page
from tests.lab.fresh_cluster import newest
from tests.lab.shared_folder import share
from tests.lab.story_lab import StoryLab
from tests.lab.test_getting_started import read_description, read_section, run

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(5400),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/features/restore/"),
]

POOL = "/srv/pool"
NAS = "/mnt/nas"
PASSWORD = "example\n"

SECTIONS = f"pools: [{{name: nas, folder: {POOL}}}]\nbackup: {{repository: {NAS}/guests}}\n"

CARD = "<interface type='bridge'><source bridge='br0'/><model type='virtio'/><rom enabled='no'/></interface>"

GUESTS = {"old1": "prefers=n1", "test1": "prefers=n2", "web1": "prefers=n1", "crm1": "prefers=n2 priority=20"}

VARIABLE_AT = 0x40100
"""A part of the file of the UEFI variables that the firmware does not use."""


@contextlib.contextmanager
def hosts(request, folder, name, log):
    """Give two new hosts with the package and root's keys, an empty folder for a pool, and the repository's folder."""
    checkout = request.config.rootpath
    lab = StoryLab(Host(), make_plan(f"{name}-{os.getpid()}", nodes=2))
    with new_hosts.brought_up(request, lab, newest(checkout)), lab.without_timer("kvmha-backup.timer"):
        for own, path in ((folder / name, POOL), (folder / "nas", NAS)):
            own.mkdir(exist_ok=True)
            for node in ("n1", "n2"):
                share(own, lab.leader(node), path)
        assert new_hosts.type_in(lab, read_section(checkout, "getting-started", "Root's ssh"), log) == []
        yield lab
        lab.finish()


def run_old_cluster(lab, checkout):
    """Set up a cluster with backups of all guests, and return what they are."""
    lab.write_file("n1", "/root/cluster.yaml", read_description(checkout) + SECTIONS)
    for node in ("n1", "n2"):
        lab.write_file(node, "/etc/kvmha/backup.key", PASSWORD, mode=0o600)
    run(lab, "n1", "kvmha cluster setup cluster.yaml")
    for name, fields in GUESTS.items():
        path = f"{POOL}/{name}.img"
        is_uefi = name == "crm1"
        lab.run("n1", "sh", "-c", small_guests.MAKE_IMAGE, "sh", path, timeout=120)
        run(lab, "n1", f"printf {name} | dd of={path} bs=1M seek=5 conv=notrunc")
        xml = small_guests.definition(name, path, CARD + small_guests.TPM * is_uefi, is_uefi=is_uefi)
        lab.write_file("n1", f"/root/{name}.xml", xml)
        run(lab, "n1", f"kvmha guest add {name}.xml options.force_stop=true {fields}")
    run(lab, "n2", f"printf kept | dd of={find_nvram(lab)} bs=1 seek={VARIABLE_AT} conv=notrunc")
    run(lab, "n1", "kvmha backup run old1 test1 && kvmha guest remove old1 --confirm old1 && kvmha guest stop test1")
    run(lab, "n1", "kvmha backup run web1 crm1")
    return describe_guests(lab), read_tpm(lab)


def find_nvram(lab):
    return ElementTree.fromstring(run(lab, "n2", "virsh dumpxml crm1")).findtext("os/nvram")


def describe_guests(lab):
    """Return the UUID, the MAC address and the fields of each guest."""
    described = {each["name"]: each for each in yaml.safe_load(run(lab, "n1", "kvmha cluster show"))["guests"]}
    found = {}
    for name in ("crm1", "test1", "web1"):
        domain = ElementTree.fromstring(run(lab, "n1", f"kvmha guest show {name} --xml"))
        found[name] = domain.findtext("uuid"), domain.find("devices/interface/mac").get("address"), described[name]
    return found


def read_tpm(lab):
    """Return the parts of the TPM's state that look random: its seeds and keys."""
    path = f"/var/lib/libvirt/swtpm/{small_guests.uuid_of('crm1')}/tpm2/tpm2-00.permall"
    state = bytes.fromhex(run(lab, "n2", f"od -An -v -tx1 {path}"))
    return {part for at in range(len(state)) if len(set(part := state[at : at + 64])) > 54}


def check_old_description(lab):
    """A guest that cluster.yaml still has with its old file is refused, and the remedy helps."""
    run(lab, "n1", "echo 'guests: [{name: web1, config: /etc/kvmha/web1.xml}]' | cat cluster.yaml - >old.yaml")
    run(lab, "n1", "kvmha cluster apply old.yaml --override", ok=(0, 1))
    refusal = run(lab, "n1", "kvmha backup restore --all --dry-run", ok=(1,))
    assert ("crm1: would be restored" in refusal, "remove the guest from cluster.yaml" in refusal) == (True, True), (
        refusal
    )
    run(lab, "n1", "kvmha cluster apply cluster.yaml")


def test_a_new_cluster_gets_all_guests_back(request, checkout, tmp_path):
    steps = re.split(r"\n(?=\d\. )", read_section(checkout, "disaster", "Get the guests back"))[1:]
    # The page has its commands within a list.
    steps = [re.sub(r"(?m)^   ", "", step) for step in steps]
    with new_hosts.open_log(request.config, "disaster") as log:
        with hosts(request, tmp_path, "burns", log) as old:
            guests, tpm = run_old_cluster(old, checkout)
        with hosts(request, tmp_path, "anew", log) as new:
            assert typed_page.type_in(new, "".join(steps[:2]), log, given=PASSWORD) == []
            assert "password: kvmha" not in run(new, "n1", "cat cluster.yaml")
            run(new, "n1", r"sed -i 's/password: \.\.\./password: kvmha/' cluster.yaml")
            assert typed_page.type_in(new, steps[2], log) == []
            check_old_description(new)
            assert typed_page.type_in(new, steps[3], log) == []

            assert describe_guests(new) == guests
            for name in guests:
                (disk,) = json.loads(run(new, "n1", f"kvmha disk list {name} --json"))
                read = f"qemu-img convert -U -O raw {disk['source']} seen; dd if=seen bs=1M skip=5 count=1 status=none"
                assert run(new, "n1", read).rstrip("\0") == name
            assert run(new, "n2", f"dd if={find_nvram(new)} bs=1 skip={VARIABLE_AT} count=4 status=none") == "kept"
            assert len(read_tpm(new) & tpm) > len(tpm) / 2
            run(new, "n1", "kvmha backup run crm1 web1")
            backups = json.loads(run(new, "n1", "kvmha backup list crm1 --json"))
            assert [backup["is_protected"] for backup in backups] == [True, False]
