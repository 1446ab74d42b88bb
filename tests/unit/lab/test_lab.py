"""What is said of a lab that is not up."""

from __future__ import annotations

import json

import pytest

from kvmha.host import Host
from kvmha.lab import host_requirements
from kvmha.lab import lab as lab_module
from kvmha.lab.lab import Lab, find_lab
from kvmha.lab.plan import LabError, make_plan
from kvmha.record import plain


def test_a_lab_that_is_being_made_is_not_called_interrupted(tmp_path, monkeypatch):
    """Whoever believes that it was interrupted removes it."""
    monkeypatch.setenv("KVMHA_LAB_STATE", str(tmp_path))
    monkeypatch.setattr(lab_module, "missing_commands_error", lambda _host: None)
    monkeypatch.setattr(lab_module, "LOCK_TIMEOUT_S", 0.0)
    host = Host()
    plan = make_plan("a")
    host.write(f"{plan.folder}/plan.json", json.dumps(plain(plan)))
    with Lab(host, plan)._lock(), pytest.raises(LabError, match=r"^lab a: another run is changing it$"):
        find_lab(host, "a")
    with pytest.raises(LabError, match=r"^lab a: incomplete, because an earlier run was interrupted"):
        find_lab(host, "a")


def test_no_lab_is_made_on_a_node_of_a_cluster_that_has_resources(tmp_path, monkeypatch):
    saved = tmp_path / "cib.xml"
    monkeypatch.setattr(host_requirements, "CIB_FILE", str(saved))
    monkeypatch.setattr(lab_module, "missing_commands_error", lambda _host: None)
    monkeypatch.setattr(lab_module, "capacity_error", lambda *_: "too little memory")
    plan = make_plan("a", state=str(tmp_path / "labs"))
    for resources, reason in (("", "too little memory"), ('<primitive id="web1"/>', "is a node of a cluster")):
        saved.write_text(f"<cib><configuration><resources>{resources}</resources></configuration></cib>")
        with pytest.raises(LabError, match=reason):
            Lab(Host(), plan).up(print, bare=True)


@pytest.mark.parametrize(
    ("name", "state", "steps"),
    [
        ("n1", "unplug", ["BMC off", "off"]),
        ("n1", "off", ["off"]),
        ("n1", "dead", ["off", "BMC on"]),
        ("n1", "on", ["on", "BMC on"]),
        ("n1", "cycle", ["cycle", "BMC on"]),
        ("nfs", "on", ["on"]),
    ],
)
def test_a_bmc_goes_before_its_unplugged_node_and_returns_with_the_mains(tmp_path, monkeypatch, name, state, steps):
    done = []
    monkeypatch.setattr(lab_module.bmc, "stop", lambda *_: done.append("BMC off"))
    monkeypatch.setattr(lab_module.bmc, "start", lambda *_: done.append("BMC on"))
    monkeypatch.setattr(lab_module.power, "switch_power", lambda *words: done.append(words[-1]))
    Lab(Host(), make_plan("a", kernel="uml", nfs=True, state=str(tmp_path))).power(name, state)
    assert done == steps
