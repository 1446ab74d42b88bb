"""A standby is set up by docs/second-site.md, and a guest with UEFI, a TPM and an encrypted disk changes sites."""

from __future__ import annotations

import contextlib
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvmha.host import Host
from kvmha.lab.plan import make_plan
from tests.lab import counting_guest, new_hosts
from tests.lab.fresh_cluster import newest
from tests.lab.shared_folder import share
from tests.lab.site_line import address, site_line
from tests.lab.story_lab import StoryLab
from tests.lab.test_getting_started import read_description, read_section

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(5400),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/features/site/"),
]

NAMES = {"a": "demo", "b": "lyon"}
OTHER = {"a": "b", "b": "a"}
# The third node of each lab is its site's file server.
HOSTS = ("n1", "n2")
NAS = "n3"
POOL = "/srv/pool"

LET_WRITE = "usermod --shell /bin/sh backup && mkdir ~backup/.ssh && install -d -o backup /srv/guests"
PREPARE = "echo example | install -D -m 600 /dev/stdin /etc/kvmha/backup.key"
ADD_BRIDGE = """\
ip link add br20 up type bridge && ip link add up20 up master br20 type veth peer down20 &&
ip link set down20 up master br0"""


class Reader:
    """Who follows the page."""

    def __init__(self, labs, checkout, log):
        self.labs = labs
        self.checkout = checkout
        self.log = log
        # The page has its commands within a list.
        steps = re.split(r"\n(?=\d\. )", read_section(checkout, "second-site", "Set up"))
        self.steps = [re.sub(r"(?m)^    ", "", step) for step in steps]

    def run(self, site, node, script, ok=(0,)):
        lab = self.labs[site]
        ask = (f"SSH_ASKPASS={new_hosts.ANSWER}", "SSH_ASKPASS_REQUIRE=force")
        begun = lab.host.now()
        argv = ("env", "HOME=/root", *ask, "bash", "-c", f"cd /root && {{ {script}\n}} 2>&1")
        done = lab.run(node, *argv, timeout=1500, ok=None)
        print(f"{site}{node[1:]}# {script}\n{done.out}[{done.rc}, {lab.host.now() - begun:.0f} s]", file=self.log)
        self.log.flush()
        assert ok is None or done.rc in ok, done.out
        return done.out

    def lines(self, step, start):
        """Return the lines of a step's examples that begin so."""
        return re.findall(rf"(?m)^    ({start}.*)", self.steps[step])

    def commands(self, step, prompt):
        return [line.partition("# ")[2] for line in self.lines(step, f"{prompt}# ")]

    def admit(self, site, node, user, of, line="ssh-ed25519 AAAA... root@b1"):
        """Add such a line for each host of a site to a user's keys."""
        for host in HOSTS:
            key = self.labs[of].run(host, "cat", "/root/.ssh/id_ed25519.pub", timeout=120).out.strip()
            self.run(site, node, f"echo '{line.partition('ssh-ed25519')[0]}{key}' >>~{user}/.ssh/authorized_keys")

    def set_up_cluster(self, site, more):
        """Make what the page begins with: a cluster with a pool, whose hosts can write to their file server."""
        lab = self.labs[site]
        keys = read_section(self.checkout, "getting-started", "Root's ssh")
        assert new_hosts.type_in(lab, keys, self.log) == []
        self.run(site, NAS, LET_WRITE)
        self.admit(site, NAS, "backup", site)
        names = "".join(f"{address(each, 13)} nas-{each}\\n" for each in NAMES)
        for node in HOSTS:
            self.run(site, node, f"printf '{names}' >>/etc/hosts\n{PREPARE}\nssh backup@nas-{site} true")
        text = read_description(self.checkout).replace("cluster: demo", f"cluster: {NAMES[site]}")
        lab.write_file("n1", "/root/cluster.yaml", f"{text}pools: [{{name: fast, folder: {POOL}}}]\n{more}")
        self.run(site, "n1", "kvmha cluster setup cluster.yaml")

    def let_read(self, site):
        """Follow step 2 for a site's repository."""
        for command in self.commands(2, "nas-a"):
            self.run(site, NAS, command)
        self.admit(site, NAS, "reader", OTHER[site], *self.lines(2, "restrict"))
        (login,) = self.commands(2, "b1")
        for node in HOSTS:
            assert "\n/srv/guests/config" in self.run(OTHER[site], node, login.replace("nas-a", f"nas-{site}"))
        assert "Permission denied" in self.run(OTHER[site], "n1", f"echo mkdir new | sftp reader@nas-{site}")

    def apply(self, site, *lines):
        self.run(site, "n1", "cat >>cluster.yaml <<END\n{}\nEND".format("\n".join(lines)))
        self.run(site, "n1", "kvmha cluster apply cluster.yaml")

    def follow_page(self):
        self.let_read("a")
        self.apply("b", self.lines(3, "backup:")[0], self.lines(3, "site:")[0])
        (pull,) = self.commands(4, "b1")
        assert "site.unencrypted" in self.run("b", "n1", pull, ok=(1,))
        self.run("b", "n1", "sed -i 's/pool: fast,/& unencrypted: yes,/' cluster.yaml")
        self.apply("b")
        self.run("b", "n1", pull)
        self.let_read("b")
        self.apply("a", *self.lines(5, "site:"))
        for site in NAMES:
            for node in HOSTS:
                self.admit(site, node, "root", OTHER[site], *self.lines(6, "restrict"))
            for node, number in ((node, number) for node in HOSTS for number in (1, 2)):
                assert "no request" in self.run(OTHER[site], node, f"ssh -T {site}{number}", ok=(2,))
        checked, rehearsed = (self.run("b", "n1", command) for command in self.commands(7, "b1"))
        assert "vdb: was encrypted by libvirt; here only its storage can do that" in checked
        assert "answered after" in rehearsed
        for node in HOSTS:
            assert self.run("a", node, *self.commands(7, "a1")).splitlines() == self.lines(7, "taken")

    def count_boots(self, site):
        """Return the boots that the guest has counted in its UEFI variables, on its encrypted disk, and in its TPM."""
        script = f"timeout 900 sh -c 'until {counting_guest.READ_COUNTS} 2>/dev/null; do sleep 2; done'"
        return [int(word) for word in self.run(site, "n1", script).split()]


@pytest.fixture
def reader(request, checkout, tmp_path):
    """Give two clusters that know nothing of each other, with web1 and its backup at the first."""
    labs = {site: StoryLab(Host(), make_plan(f"{name}-{os.getpid()}", nodes=3)) for site, name in NAMES.items()}
    with contextlib.ExitStack() as stack:
        reader = Reader(labs, checkout, stack.enter_context(new_hosts.open_log(request.config, "second-site")))
        for site, lab in labs.items():
            stack.enter_context(new_hosts.brought_up(request, lab, newest(checkout)))
            stack.enter_context(lab.without_timer("kvmha-backup.timer" if site == "a" else "kvmha-site-pull.timer"))
            (tmp_path / site).mkdir()
            for node in HOSTS:
                share(tmp_path / site, lab.leader(node), POOL)
        stack.enter_context(site_line(*labs.values()))
        with ThreadPoolExecutor() as threads:
            list(
                threads.map(
                    reader.set_up_cluster, NAMES, ("backup: {repository: 'sftp:backup@nas-a:/srv/guests'}\n", "")
                )
            )
        for node in HOSTS:
            reader.run("a", node, counting_guest.DEFINE_SECRET)
            reader.run("b", node, ADD_BRIDGE)
        (tmp_path / "parts").mkdir()
        counting_guest.write_disks(tmp_path / "a", tmp_path / "parts")
        labs["a"].write_file("n1", "/root/web1.xml", counting_guest.DOMAIN.replace("FOLDER", POOL))
        reader.run("a", "n1", f"kvmha guest add web1.xml prefers=n2 service.probe=http://{counting_guest.ADDRESS}/")
        yield reader
        for lab in labs.values():
            lab.finish()


def test_variables_tpm_and_encrypted_disk_arrive_by_plan_after_a_loss_and_on_each_way_back(reader, tmp_path):
    first = reader.count_boots("a")
    home = reader.labs["a"]
    reader.run("a", "n1", "kvmha backup run web1")
    reader.follow_page()

    def check_move(words, site, boots):
        assert f"answers at {NAMES[site]}" in reader.run("b", "n1", f"kvmha site {words}")
        assert reader.count_boots(site) == [count + boots for count in first]

    check_move("switch web1", "b", 1)
    check_move("back web1", "a", 2)

    reader.run("a", "n1", "kvmha backup run web1")
    for node in HOSTS:
        home.power(node, "dead")
    check_move("switch --all --lost --confirm demo", "b", 3)
    for node in HOSTS:
        home.power(node, "on")
    for node in HOSTS:
        home.wait_booted(node)
        share(tmp_path / "a", home.leader(node), POOL)
    # As soon as there is a cluster: it is still probing, and trying to start the guest.
    reader.run("a", "n1", "timeout 600 sh -c 'until crm_mon -1 2>&1 | grep -q \"with quorum\"; do sleep 1; done'")
    check_move("back web1", "a", 4)
    assert '"encrypted": true' in reader.run("a", "n1", f"qemu-img info -U --output json {POOL}/data.qcow2")
