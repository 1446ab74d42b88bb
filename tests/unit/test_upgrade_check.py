"""What the packages and kvmha install-agents refuse, on nodes that are folders, with played tools."""

from __future__ import annotations

import re
from pathlib import Path
from subprocess import run

import pytest

import kvmha
from kvmha.actions.installation import UPGRADE_CHECK
from kvmha.cli.main import main

PRIMARY = '<primitive class="ocf" id="primary-web1" provider="kvmha" type="DRBDPrimary"/>'

HARMLESS = """\
<clone id="promoted"><primitive id="drbd-web1" class="ocf" provider="kvmha" type="DRBD"/></clone>
<primitive id="theirs" class="ocf" provider="other" type="DRBDPrimary"/>"""

CIB = """\
<cib><configuration>
  <nodes><node id="1" uname="n1"/><node id="2" uname="n2"/><node id="vm" type="remote" uname="vm"/></nodes>
  <resources>{}</resources>
</configuration>
<status><lrm_resource id="primary-gone" class="ocf" provider="kvmha" type="DRBDPrimary"/></status></cib>
"""

STORED_CIB = "var/lib/pacemaker/cib/cib.xml"

TOOLS = {
    "uname": "echo n1.example.org",
    "cibadmin": 'cat "$FILES/live" || exit 102',
    "systemctl": 'test -e "$FILES/active" || exit 3',
    "ssh": """\
while [ "$1" != -- ]; do shift; done
echo "$2" >> "$FILES/../asked"
export FILES="$FILES/../$2"
[ -d "$FILES" ] || { echo "ssh: connect to host $2 port 22: No route to host" >&2; exit 255; }
exec "$3"
""",
}


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


class Nodes:
    """n1, on which the package is installed, and its peer n2. A node that was not added does not answer."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        for name, script in TOOLS.items():
            write(folder / "bin" / name, f"#!/bin/sh\n{script}")
            (folder / "bin" / name).chmod(0o755)

    def add(self, node: str, release: str, *, runs: bool, resources: str = HARMLESS) -> None:
        files = self.folder / node
        (files / "run/systemd/system").mkdir(parents=True)
        if release:
            write(files / "usr/lib/ocf/lib/kvmha/kvmha/__init__.py", f'"""kvmha."""\n\n__version__ = "{release}"\n')
        for name in (STORED_CIB, *(("live", "active") if runs else ())):
            write(files / name, CIB.format(resources))

    def check(self, **environ: str) -> str:
        """Return why n1 is refused, or nothing."""
        script = re.sub(r'(?<="\$root)/|/(?=run/systemd)', "$FILES/", UPGRADE_CHECK.read_text())
        environ |= {"PATH": f"{self.folder}/bin:/usr/bin:/bin", "FILES": f"{self.folder}/n1"}
        done = run(("sh", "-ec", script), env=environ, capture_output=True, text=True, check=False)
        assert (done.returncode, done.stdout) == (int(bool(done.stderr)), "")
        return done.stderr


@pytest.fixture
def nodes(tmp_path: Path) -> Nodes:
    return Nodes(tmp_path)


def test_a_new_host_is_not_refused_and_asks_nobody(nodes: Nodes) -> None:
    assert nodes.check() == ""
    write(nodes.folder / "n1/live", '<cib><nodes><node id="1" uname="node1"/></nodes></cib>')
    assert nodes.check() == "", "the cluster of one host that Debian's package starts"
    assert not (nodes.folder / "asked").exists()


@pytest.mark.parametrize("runs", [True, False])
@pytest.mark.parametrize("release", ["0.4.0", ""])
def test_a_cluster_with_a_drbd_primary_is_refused(nodes: Nodes, release: str, runs: bool) -> None:
    nodes.add("n1", release, runs=runs, resources=HARMLESS + PRIMARY)
    assert nodes.check() == (
        "primary-web1: this kvmha has no ocf:kvmha:DRBDPrimary (with kvmha 0.4 and the cluster running on all "
        "nodes, run kvmha drbd convert)\n"
    )


def test_a_drbd_primary_that_is_a_template_is_refused(nodes: Nodes) -> None:
    template = '<template type="DRBDPrimary"\n  provider="kvmha" class="ocf" id="role"/>'
    nodes.add("n1", "0.4.0", runs=True, resources=template)
    assert nodes.check().startswith("role: this kvmha has no ")


@pytest.mark.parametrize(("stored", "live"), [(PRIMARY, HARMLESS), (HARMLESS, PRIMARY)], ids=["gone", "new"])
def test_the_cib_of_a_peer_that_runs_counts_and_not_the_stored_one(nodes: Nodes, stored: str, live: str) -> None:
    nodes.add("n1", "0.4.0", runs=False, resources=stored)
    nodes.add("n2", "0.4.0", runs=True, resources=live)
    assert ("drbd convert" in nodes.check()) == (live == PRIMARY)
    assert (nodes.folder / "asked").read_text() == "n2\n"


@pytest.mark.parametrize(
    ("own", "peer", "refusal"),
    [
        ("0.4.0 runs", "0.4.0 runs", ""),
        ("0.4.2 runs", "0.10.0 runs", ""),
        ("0.4.0 runs", "", ""),
        ("0.4.0 stopped", "", ""),
        ("0.3.0 stopped", "0.2.0 stopped", ""),
        ("0.2.0 stopped", "0.4.0 runs", ""),
        ("0.3.0 runs", "0.4.0 runs", "n1.example.org: runs kvmha 0.3.0, and a running cluster cannot jump"),
        ("0.3.0 runs", "", "n1.example.org: runs kvmha 0.3.0, and a running cluster cannot jump"),
        ("0.4.0 runs", "0.3.9 runs", "n2: runs kvmha 0.3.9, and a running cluster cannot jump"),
        ("0.3.0 stopped", "0.3.0 runs", "n2: runs kvmha 0.3.0, and a running cluster cannot jump"),
        (" stopped", "0.3.0 runs", "n2: runs kvmha 0.3.0, and a running cluster cannot jump"),
        ("0.4.0 runs", "0.3.0 stopped", "n2: has kvmha 0.3.0, which cannot join a node of this version (upgrade n2"),
        ("0.3.0 stopped", "", "n2: does not answer root's ssh, and may run kvmha 0.3.0"),
    ],
)
def test_only_a_stopped_cluster_may_jump(nodes: Nodes, own: str, peer: str, refusal: str) -> None:
    for node, state in (("n1", own), ("n2", peer)):
        if state:
            nodes.add(node, state.partition(" ")[0], runs=state.endswith("runs"))
    lines = nodes.check().splitlines()
    assert [line.startswith(refusal) for line in lines] == ([True] if refusal else [])
    assert all("upgrade all nodes to 0.4 first" in line for line in lines if "jump" in line)


def test_a_cluster_whose_cib_does_not_answer_still_runs(nodes: Nodes) -> None:
    nodes.add("n1", "0.3.0", runs=True)
    nodes.add("n2", "0.4.0", runs=True)
    (nodes.folder / "n1/live").unlink()
    assert "runs kvmha 0.3.0" in nodes.check()


def test_the_administrator_speaks_only_for_nodes_that_do_not_answer(nodes: Nodes) -> None:
    nodes.add("n1", "0.3.0", runs=False)
    assert "set KVMHA_ALL_STOPPED=yes" in nodes.check()
    assert nodes.check(KVMHA_ALL_STOPPED="yes") == ""
    nodes.add("n2", "0.3.0", runs=True)
    assert "n2: runs kvmha 0.3.0" in nodes.check(KVMHA_ALL_STOPPED="yes")


def test_the_oldest_release_is_at_most_one_minor_release_back() -> None:
    (oldest,) = re.findall(r"^oldest=(\d+)\.(\d+)$", UPGRADE_CHECK.read_text(), re.MULTILINE)
    major, minor = map(int, kvmha.__version__.split(".")[:2])
    assert tuple(map(int, oldest)) in {(major, minor), (major, minor - 1)}


@pytest.mark.parametrize("more", [(), ("--dry-run",)], ids=["run", "dry-run"])
def test_install_agents_refuses_and_links_nothing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], more: tuple[str, ...]
) -> None:
    write(tmp_path / STORED_CIB, CIB.format(PRIMARY))
    before = sorted(tmp_path.rglob("*"))
    assert main(["install-agents", "--root", str(tmp_path), *more]) == 2
    said = capsys.readouterr().err
    assert re.match(r"kvmha[ a-z-]*: primary-web1: this kvmha has no .* run kvmha drbd convert\)", said), said
    assert sorted(tmp_path.rglob("*")) == before


def test_each_package_checks_before_it_does_anything(checkout: Path) -> None:
    debian = checkout / "packaging/debian"
    names = re.findall(r"^Package: (.*)", (debian / "control").read_text(), re.MULTILINE)
    for name in names:
        script = (debian / ("preinst" if name == "kvmha" else f"{name}.preinst")).read_text()
        commands = re.sub(r"^#.*\n|^\n", "", script, flags=re.MULTILINE).splitlines()
        assert "(\n#UPGRADE_CHECK#\n)" in script
        assert commands[:4] == [
            "set -e",
            "check_upgrade() (",
            ")",
            "case $1 in install | upgrade) check_upgrade ;; esac",
        ]
    spec = (checkout / "packaging/rpm/kvmha.spec").read_text()
    assert len(re.findall(r"^%pre\b.*\n\(\nset --\n%\{upgrade_check\}\n\) \|\| exit$", spec, re.MULTILINE)) == len(
        names
    )
