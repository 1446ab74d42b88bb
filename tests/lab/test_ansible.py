"""The Ansible role on bare nodes: the playbooks of its page, as they stand there."""

from __future__ import annotations

import io
import os
import re
import shutil

import pytest

from kvmha.host import Host
from kvmha.lab import cluster_setup, root_ssh
from kvmha.lab.kvmha_package import with_agents
from kvmha.lab.plan import HACLUSTER_PASSWORD, make_plan
from tests.lab import package_archive, typed_page
from tests.lab.conftest import LAB, Cluster
from tests.lab.fresh_cluster import newest
from tests.lab.story_lab import StoryLab

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(3000),
    pytest.mark.skipif(not shutil.which("ansible-playbook"), reason="needs ansible-core"),
    pytest.mark.alone,
    pytest.mark.covers("packaging/ansible/"),
]


class Controller:
    """The machine with the playbooks: in the lab's network, with root's key for the nodes."""

    def __init__(self, lab, folder):
        self.lab = lab
        self.folder = folder

    def play(self, book, *options):
        """Run a playbook; return its output, and how many tasks changed something, by node."""
        argv = ("ansible-playbook", "-i", "inventory.yaml", "-e", "@passwords.yaml", book, *options)
        env = {
            "HOME": str(self.folder), "LC_ALL": "C.UTF-8", "ANSIBLE_HOST_KEY_CHECKING": "false", "ANSIBLE_NOCOLOR": "1",
            "ANSIBLE_PRIVATE_KEY_FILE": f"{self.folder}/key", "ANSIBLE_PIPELINING": "true",
            "ANSIBLE_SSH_ARGS": "-o UserKnownHostsFile=/dev/null -o ControlMaster=auto -o ControlPersist=20",
        }  # fmt: skip
        script = 'cd "$1" && shift && exec "$@" 2>&1'
        done = self.lab.host.run(
            "nsenter", f"--net=/run/netns/{self.lab.plan.netns}", "sh", "-c", script, "sh", str(self.folder), *argv,
            timeout=1800, ok=None, env=env,
        )  # fmt: skip
        with (self.folder / f"{book}.log").open("a") as log:
            log.write(f"{done.out}\n")
        assert done.rc == 0, done.out[-3000:]
        return done.out, {node: int(count) for node, count in re.findall(r"^(n\d) .*changed=(\d+)", done.out, re.M)}


@pytest.fixture(scope="module")
def controller(request, tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    host = Host()
    folder = tmp_path_factory.mktemp("ansible")
    lab = StoryLab(host, make_plan(f"ansible-{os.getpid()}", nodes=2))
    before = request.session.stash.get(LAB, None)
    request.session.stash[LAB] = lab
    try:
        lab.up(lambda _phase, _text: None, bare=True)
        packages = with_agents(newest(request.config.rootpath))
        with package_archive.as_installed(lab, folder / "archive", *packages, "python3-apt"):
            prepare(lab, folder, request.config.rootpath)
            yield Controller(lab, folder)
    finally:
        lab.down()
        if before is None:
            del request.session.stash[LAB]
        else:
            request.session.stash[LAB] = before


def prepare(lab, folder, checkout):
    """Write what the page asks for, with a cluster.yaml that has guests."""
    host = lab.host
    root_ssh.allow_root_ssh(lab, lambda _phase, text: pytest.fail(text))
    (folder / "key").write_text(lab.run("n1", "cat", "/root/.ssh/id_ed25519", timeout=10).out)
    (folder / "key").chmod(0o600)
    page = (checkout / "docs/ansible.md").read_text()
    for node in lab.plan.nodes:
        # What Ansible needs to install packages on Debian, which every host but a minimal one has.
        lab.run(node.name, "apt-get", "install", "--no-install-recommends", "python3-apt", timeout=300)
    steps = page.partition("\nThen write")[0]
    assert typed_page.type_in(lab, steps, io.StringIO(), given=f"{HACLUSTER_PASSWORD}\n" * 2) == []
    for name, content in typed_page.files(page).items():
        (folder / name).write_text(content)
    (folder / "passwords.yaml").write_text(f"hacluster_password: {HACLUSTER_PASSWORD}\nipmi_password: kvmha\n")
    text = cluster_setup.describe_cluster(lab.plan)
    (folder / "cluster.yaml").write_text(text.replace("password: kvmha", 'password: "{{ ipmi_password }}"'))
    shutil.copytree(checkout / "packaging/ansible/kvmha", folder / "roles/kvmha")
    for package in with_agents(newest(checkout)):
        shutil.copy(package, folder)
    kvmha = f"PYTHONPATH={checkout} {checkout}/.venv/bin/python -m kvmha"
    host.run(
        "sh", "-c", f"cd {folder} && {kvmha} cluster render cluster.yaml --out files && "
        "sh files/libvirt/certificates.sh certificates", timeout=60,
    )  # fmt: skip


def test_the_role_sets_a_cluster_up_once_and_drains_its_nodes(controller):
    cluster = Cluster(controller.lab, controller.lab.host)
    controller.play("site.yaml", "--check")
    assert not controller.lab.run("n1", "which", "kvmha", timeout=10, ok=None).out

    _, changed = controller.play("site.yaml")
    assert all(changed.values())
    assert cluster.is_well()
    controller.lab.run("n2", "which", "restic", "nbdkit", timeout=10)
    _, changed = controller.play("site.yaml")
    assert changed == {"n1": 0, "n2": 0}

    description = controller.folder / "cluster.yaml"
    description.write_text(description.read_text().replace("prefers: n1", "prefers: n1\n    priority: 7", 1))
    before = controller.lab.run("n1", "cibadmin", "--query", "--scope=resources", timeout=30).out
    printed, changed = controller.play("site.yaml", "--check")
    assert "web1: priority 1 -> 7" in printed
    assert changed["n1"]
    assert controller.lab.run("n1", "cibadmin", "--query", "--scope=resources", timeout=30).out == before

    # A container does not boot by itself; what counts is that the node has left the cluster, and only begins to join.
    book = controller.folder / "maintenance.yaml"
    book.write_text(book.read_text().replace("reboot:", "shell: pcs cluster stop && pcs cluster start"))
    printed, _ = controller.play("maintenance.yaml", "--limit", "n1")
    assert printed.count("changed: [n1]") == 3
    assert cluster.is_well()

    # At the first moment at which Pacemaker answers, it has no state of any node.
    cluster.run("n1", "sh", "-c", "kvmha drain n1 && pcs cluster stop", timeout=300)
    early = "systemctl start pacemaker; while kvmha undrain n1; [ $? = 1 ]; do :; done"
    cluster.run("n1", "sh", "-c", early, timeout=300)
    assert cluster.is_well()
