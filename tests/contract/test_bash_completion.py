"""Tab in a real bash: what is typed by half reaches the command whole."""

from __future__ import annotations

import os
import pty
import select
import subprocess
import sys
import time

import pytest

KVMHA = """\
#!{python}
import sys
sys.path.insert(0, "{checkout}")
from kvmha.cli.main import COMPLETE, main
from kvmha.tools.pacemaker import cib_names
cib_names.CIB_FILE = "{cib}"
if sys.argv[1:2] == [COMPLETE]:
    sys.exit(main())
print("called", *sys.argv[1:], "end")
"""

TIMEOUT_S = 30.0


@pytest.fixture
def bash(checkout, tmp_path):
    """Return a function that types a line into an interactive bash, and returns what was printed until a text came."""
    cib = checkout / "tests/contract/recorded/pacemaker-2.1.5/cluster/well.cib.xml"
    program = tmp_path / "kvmha"
    program.write_text(KVMHA.format(python=sys.executable, checkout=checkout, cib=cib))
    program.chmod(0o755)
    (tmp_path / "cluster.yaml").touch()
    (tmp_path / "inputrc").write_text("set bell-style none\nset enable-bracketed-paste off\n")
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "TERM": "dumb", "PS1": "$ ", "HISTFILE": "",
                   "INPUTRC": str(tmp_path / "inputrc"), "HOME": str(tmp_path)}  # fmt: skip
    ours, theirs = pty.openpty()
    shell = subprocess.Popen(
        ["bash", "--noprofile", "--norc", "-i"],
        cwd=tmp_path, env=environment, stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True,
    )  # fmt: skip
    os.close(theirs)

    def type_line(line: str, until: str) -> str:
        os.write(ours, line.encode())
        printed = ""
        end = time.monotonic() + TIMEOUT_S
        while until not in printed:
            assert select.select([ours], [], [], max(0.0, end - time.monotonic()))[0], printed
            printed += os.read(ours, 65536).decode()
        return printed

    type_line(f". '{checkout}/packaging/bash-completion/kvmha'; echo rea''dy\n", "ready")
    yield type_line
    shell.kill()
    shell.wait()
    os.close(ours)


@pytest.mark.parametrize(
    ("typed", "called"),
    [
        ("kvmha migr\tweb2 --dr\t\n", "called migrate web2 --dry-run end"),
        ("kvmha drill run node-lost --node=n\t2\n", "called drill run node-lost --node=n2 end"),
        ("kvmha cluster che\tclus\t\n", "called cluster check cluster.yaml end"),
    ],
)
def test_tab_completes(bash, typed, called):
    assert called in bash(typed, " end\r\n")


def test_two_tabs_list_the_guests(bash):
    assert "web1" in bash("kvmha preflight \t\t\t", "web3")


def test_an_answer_does_without_what_takes_long_to_import(checkout):
    code = "import sys\nfrom kvmha.cli.main import main\nmain(['--complete', 'migrate', ''])\nprint(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], cwd=checkout, capture_output=True, text=True, check=True)
    assert not {"asyncio", "jinja2", "libvirt", "lxml", "rich", "subprocess", "yaml"} & set(done.stdout.split())
