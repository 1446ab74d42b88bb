"""What kvmha cluster diff says of a fence device in pcs's words, pcs takes: the installed one, on a file."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import pcs_commands
from kvmha.host import Host
from kvmha.tools.pacemaker import cib

pytestmark = pytest.mark.pacemaker_tools

HOST = Host()
DEVICE = """<primitive id="f1" class="stonith" type="fence_ipmilan"><instance_attributes id="f1-i">
<nvpair id="f1-i-ip" name="ip" value="10.9.0.1"/><nvpair id="f1-i-username" name="username" value="a"/>
</instance_attributes><operations><op id="f1-monitor-interval-60s" name="monitor" interval="60s" timeout="60s"/>
<op id="f1-start-interval-0s" name="start" interval="0s" timeout="60s"/></operations></primitive>"""


def test_pcs_changes_a_fence_device_as_we_say(warm_pcs, tmp_path):
    path = tmp_path / "cib.xml"
    empty = HOST.run("cibadmin", "--empty", timeout=60).out
    path.write_text(empty.replace("<resources/>", f"<resources>{DEVICE}</resources>"))
    commands = [
        *(pcs_commands.update("f1", {"ip": "10.9.0.2"}, {"priority": "1"}, {}, is_fence_device=True) or ()),
        *pcs_commands.operation("f1", "monitor", {"interval": "60s", "timeout": "9s"}, alike=1, is_fence_device=True),
        *pcs_commands.remove_operation("f1-start-interval-0s", is_fence_device=True),
    ]
    for argv in commands:
        done = HOST.run(str(warm_pcs), "-f", str(path), *argv[1:], timeout=60, ok=None)
        assert (done.rc, "Deprecat" in done.err) == (0, False), f"{argv}: {done.err}"
    device = cib.parse(path.read_text()).resource("f1")
    assert device is not None
    assert (device.params["ip"], device.meta["priority"]) == ("10.9.0.2", "1")
    assert [(each.name, each.timeout) for each in device.operations] == [("monitor", "9s")]
