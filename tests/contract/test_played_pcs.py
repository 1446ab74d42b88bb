"""The pcs of the simulation changes a configuration as the real one does, for each command that kvmha advises."""

from __future__ import annotations

import shlex

import pytest
from lxml import etree

from kvmha.cluster import check
from kvmha.host import Host
from kvmha.tools.pacemaker import cib
from tests.contract.test_check_remedies import CASES, of_this_release
from tests.sim.tools import pcs_edits
from tests.unit.cluster.check import examples

pytestmark = pytest.mark.pacemaker_tools

REFUSED = ("pcs resource meta web9 is-managed=", "pcs node unmaintenance n9")

OF_STATUS = {
    "a property": ("pcs property set maintenance-mode=true", "pcs property set maintenance-mode="),
    "a guest": ("pcs resource meta web1 is-managed=false", "pcs resource meta web1 is-managed= maintenance="),
    "a node": ("pcs node maintenance n2", "pcs node standby n2", "pcs node unmaintenance n2", "pcs node unstandby n2"),
    "a device": ("pcs stonith disable fence-n1 fence-n2", "pcs stonith enable fence-n1 fence-n2"),
    "a level": ("pcs stonith level add 5 n1 fence-n2 --force", "pcs stonith level remove 5 target n1"),
    "what is not there": REFUSED,
}
"""What is not played prepares the cluster."""

NEEDS_SBD = "stonith-watchdog-timeout"
"""pcs sets it only on a node whose sbd is enabled."""

OWN_BLOCK = (
    '<meta_attributes id="own" score="INFINITY"><nvpair id="own-m" name="maintenance" value="true"/></meta_attributes>'
)


def find_edit(command):
    return pcs_edits.find_edit(shlex.split(command)[1:]) if command.startswith("pcs ") else None


def list_played(name):
    """Return the commands of a rule's finding that are complete, and played."""
    findings = check.check(examples.facts(*CASES[name])).findings
    finding = next(each for each in findings if each.code == name.partition(",")[0])
    commands = (each.command for each in finding.remedies if not each.blanks)
    return [command for command in commands if find_edit(command) and NEEDS_SBD not in command]


def describe(element):
    """Return an element without what means nothing: ids, empty blocks, and the order of unlike children."""
    children = [describe(child) for child in element if isinstance(child.tag, str) and (len(child) or is_set(child))]
    values = {name: value for name, value in element.attrib.items() if name != "id" or element.tag == "primitive"}
    return element.tag, values, sorted((each for each in children if each[1] or each[2]), key=lambda each: each[0])


def is_set(element):
    return set(element.attrib) - {"id"}


def compare(pcs, path, text, commands):
    path.write_text(of_this_release(text))
    for command in commands:
        played = cib.parse_tree(path.read_text())
        done = Host().run(str(pcs), "-f", str(path), *shlex.split(command)[1:], timeout=120, ok=None)
        edit = find_edit(command)
        if command in REFUSED:
            assert done.rc == 1
            with pytest.raises(pcs_edits.PcsError):
                edit(played)
            continue
        assert done.rc == 0, f"{command}: {done.err}"
        if edit:
            edit(played)
            real = cib.parse_tree(path.read_text())
            assert describe(played.find("configuration")) == describe(real.find("configuration")), command


@pytest.mark.parametrize("name", OF_STATUS)
def test_the_remedies_of_status(name, warm_pcs, tmp_path):
    compare(warm_pcs, tmp_path / "cib.xml", examples.texts("three", examples.Change())[1], OF_STATUS[name])


def test_a_second_block_of_meta_attributes_stays(warm_pcs, tmp_path):
    root = cib.parse_tree(examples.texts("three", examples.Change())[1])
    root.find(".//primitive[@id='web1']").append(etree.fromstring(OWN_BLOCK))
    path = tmp_path / "cib.xml"
    compare(warm_pcs, path, cib.format_tree(root), ["pcs resource meta web1 maintenance="])
    assert 'id="own-m"' in path.read_text()


@pytest.mark.slow(rare="the commands of all rules")
@pytest.mark.parametrize("name", [name for name in CASES if list_played(name)])
def test_the_remedies_of_a_rule(name, warm_pcs, tmp_path):
    compare(warm_pcs, tmp_path / "cib.xml", examples.texts(*CASES[name])[1], list_played(name))
