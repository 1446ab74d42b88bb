"""All nodes of a lab get the same key; a lab without it is still a lab."""

from __future__ import annotations

import pytest

from kvmha.host import CommandError, Completed, Host
from kvmha.lab import root_ssh
from kvmha.lab.plan import make_plan


class Nodes:
    """A lab whose nodes note what they are given."""

    def __init__(self, fails: str = "") -> None:
        self.host = Host()
        self.plan = make_plan("demo", nodes=3)
        self.fails = fails
        self.given: dict[str, str] = {}

    def run(self, name, *argv, timeout, given=""):
        script = argv[-1]
        if script == self.fails:
            raise CommandError(("sh",), "exited with 1")
        if script == root_ssh.INSTALL_KEY:
            self.given[name] = given
        return Completed(argv=argv, rc=0, out="KEY\n" if script == root_ssh.MAKE_KEY else "", err="")


def test_every_node_gets_the_one_key():
    lab = Nodes()
    said = []
    root_ssh.allow_root_ssh(lab, lambda *words: said.append(words))
    assert lab.given == {"n1": "KEY\n", "n2": "KEY\n", "n3": "KEY\n"}
    assert said == []


@pytest.mark.parametrize("script", [root_ssh.MAKE_KEY, root_ssh.INSTALL_KEY])
def test_where_it_fails_the_lab_says_so_and_goes_on(script):
    lab = Nodes(fails=script)
    said = []
    root_ssh.allow_root_ssh(lab, lambda *words: said.append(words))
    ((phase, text),) = said
    assert phase == "note"
    assert text.endswith("which drills need: sh exited with 1")
