"""The real DRBD and LVM give the answers to which tests/sim/contract/test_drbd.py holds the played ones."""

from __future__ import annotations

import pytest

from kvmha.host import Host
from tests.lab.drbd import pool_pair
from tests.lab.drbd.pair import NFS_GUEST, Pair
from tests.lab.drbd.thin_pair import without_drbd
from tests.sim.contract.drbd_calls import ANSWERS, BLOCK, FOLDER, Caller

pytestmark = pytest.mark.covers("tests/sim/tools/")

HOLDER = "holds-a-device.service"

PREPARE = """\
mkdir -p /root/.ssh
sed -i 's/usage-count yes/usage-count no/' /etc/drbd.d/global_common.conf
"""

CLEAN_UP = f"""\
drbdsetup down c1
rm -rf {FOLDER} /etc/drbd.d/c1.res
"""

FENCING = ("crm_attribute", "--name", "stonith-enabled", "--update")


class LabCaller(Caller):
    """Calls the nodes of a lab."""

    def __init__(self, pair):
        super().__init__()
        self.pair = pair
        self.sleep = pair.host.sleep

    def run(self, node, *argv, given=""):
        return self.pair.run(node, *argv, ok=None, given=given)

    def address(self, node):
        return self.pair.plan.node(node).addresses[1]

    def write(self, node, device, block, word):
        argv = ("dd", f"of={device}", f"bs={BLOCK}", f"seek={block}", "conv=nocreat,notrunc,fsync")
        done = self.run(node, *argv, "iflag=fullblock", "oflag=direct", given=word.ljust(BLOCK, "\0"))
        return [done.err.splitlines()[0].rpartition(": ")[2]] if done.rc else []

    def read(self, node, device, block):
        done = self.run(node, "dd", f"if={device}", f"bs={BLOCK}", f"skip={block}", "count=1", "iflag=direct")
        return [done.err.splitlines()[0].rpartition(": ")[2] if done.rc else repr(done.out.strip("\0"))]

    def hold(self, node, device):
        options = ("--unit", HOLDER, "--service-type=exec", f"--property=StandardInput=file:{device}")
        self.pair.run(node, "systemd-run", *options, "sleep", "infinity")

    def release(self, node):
        self.pair.run(node, "systemctl", "stop", HOLDER)

    def set_link(self, *, is_up):
        if is_up:
            self.pair.lab.heal("n1")
        else:
            self.pair.lab.cut("n1", 1)

    def power(self, node, state):
        if state == "on":
            self.pair.back(node)
        else:
            self.pair.lab.power(node, state)


@pytest.fixture(scope="module")
def idle_pair(uml_lab):
    """The pair, whose cluster has no replica up, and fences no node that a call switches off and on."""
    pair = Pair(uml_lab, Host())
    if pair.plan.drbd_modules:
        pytest.skip("DRBD 8.4 only")
    if pair.status() is None:
        # A bare lab will do, and is far quicker.
        yield pair
        return
    if pair.places(NFS_GUEST):
        pair.guest("Stopped", NFS_GUEST)
    with without_drbd(pair):
        pair.run("n2", *FENCING, "false")
        yield pair
        pair.wait("all nodes are online", lambda: (seen := pair.status()) and all(n.is_online for n in seen.nodes))
        pair.run("n2", *FENCING, "true")


@pytest.fixture
def caller(idle_pair):
    """Each file begins with new pools, as it does in the simulation."""
    pool_pair.on_all(idle_pair, PREPARE + pool_pair.MAKE)
    yield LabCaller(idle_pair)
    pool_pair.on_all(idle_pair, CLEAN_UP + pool_pair.REMOVE)


@pytest.mark.slow(rare="the answers change only with the versions of DRBD and LVM, or with a new call")
@pytest.mark.parametrize("path", ANSWERS, ids=lambda path: path.stem)
def test_the_recorded_answers_are_those_of_the_real_tools(caller, path, pytestconfig):
    """After a new call, take the file from build/."""
    answers = caller.answer_all(path.read_text())
    (pytestconfig.rootpath / "build" / path.name).write_text(answers)
    assert answers == path.read_text()
