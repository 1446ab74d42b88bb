"""The drill of vagrant/README.md, typed as it stands there on a lab that has just come up."""

from __future__ import annotations

import re

import pytest

from tests.lab import vagrant_page
from tests.lab.drbd.conftest import SBD
from tests.lab.drbd.pair import GUEST
from tests.lab.drbd.test_story import boot_of
from tests.lab.new_hosts import open_log

pytestmark = [pytest.mark.slow, pytest.mark.vagrant, pytest.mark.machine, pytest.mark.covers("kvmha/lab/", "vagrant/")]

OPTIONS = {"disk": "--sbd disk", "diskless": "--sbd diskless --quorum-device"}


def test_the_drill_of_the_readme_passes_without_an_override(untouched_pair, pytestconfig):
    """Its kvmha lab up finds the session's lab, and would refuse one that differs from what it asks for."""
    pair = untouched_pair
    checkout = pytestconfig.rootpath
    with open_log(pytestconfig, "vagrant-drill") as log:
        for line in vagrant_page.read_commands(checkout, "Drills"):
            assert "--override" not in line
            pair.lab.note_command("n2", line.replace("kvmha lab shell n2 ", ""))
            line = re.sub(r"^kvmha lab \w+", rf"\g<0> --name {pair.plan.name}", line)
            script = vagrant_page.define_kvmha(checkout) + line.replace(OPTIONS["disk"], OPTIONS[SBD])
            begun = pair.host.now()
            done = pair.host.run("sh", "-c", script, timeout=pair.limit, ok=None)
            print(f"# {line}\n{done.out}{done.err}[{pair.host.now() - begun:.0f} s]\n", file=log, flush=True)
            assert done.rc == 0, f"{line}\n{done.out}{done.err}"
    assert "every invariant held" in done.out
    assert pair.settled()[GUEST] == pair.primaries() == ("n2",)
    pair.wait("the guest answers", lambda: boot_of(pair))
