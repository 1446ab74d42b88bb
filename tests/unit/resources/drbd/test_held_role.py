"""A Primary role that a guest or a command holds, and libvirt's hook; tests/sim/test_held_roles.py has stories."""

from __future__ import annotations

import pytest

from kvmha import HELD_ROLE_PREFIX
from kvmha.host import CommandError, CommandTimeout
from kvmha.ocf.agent import OcfError
from kvmha.policy.drbd.replica import dual_primary_mark
from kvmha.resources.drbd import cluster_nodes, held_mark, held_role
from kvmha.resources.virtual_domain import libvirt_hook
from kvmha.resources.virtual_domain.disks import drbd_disks
from kvmha.tools.qemu import qemu_process
from tests.unit.resources.drbd.test_bookkeeping import fill, make_read_only

PLAIN_CLONE = {"clone_max": "2"}
UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"

XML = f"""<domain><name>web1</name><uuid>{UUID}</uuid><metadata>
<kvmha-guest:resource name="web1" uuid="{UUID}" drbd_resources="r0" source="n2"/></metadata></domain>"""

BOTH_VERSIONS = pytest.mark.parametrize("nine", ["", "may_promote:no promotion_score:10102"], ids=["8.4", "9"])


@pytest.fixture(autouse=True)
def told(drbd, host, monkeypatch):
    """Return the attribute of the role by node; this one is n1."""
    values = {}
    drbdadm = drbd._drbdadm
    which = host.which

    def attrd_updater(argv):
        assert f"{HELD_ROLE_PREFIX}r0" in argv
        if drbd.cluster is None:
            return 102, ""
        if "--query" in argv:
            return "".join(f'name="x" host="{node}" value="{value}"\n' for node, value in values.items())
        values.update(n1=argv[-1]) if "--update" in argv else values.pop("n1", None)
        return ""

    def allow(argv):
        if "--allow-two-primaries=yes" in argv:
            drbd.shown += "allow-two-primaries yes;\n"
            return ""
        return drbdadm(argv)

    drbd._attrd_updater = attrd_updater
    drbd._drbdadm = allow
    monkeypatch.setattr(host, "which", lambda name: name if name == "attrd_updater" else which(name))
    return values


def is_held(host, drbd, told):
    """Tell whether the replica is promoted, which its mark and its attribute must say too."""
    assert held_mark.is_marked(host, "r0") == ("n1" in told) == (drbd.role == "Primary")
    return drbd.role == "Primary"


def call_hook(host, operation, xml=XML):
    return libvirt_hook.run(["web1", operation, "begin", "-"], xml, host)


@BOTH_VERSIONS
def test_a_command_holds_the_role_to_its_end(host, drbd, told, nine):
    drbd.nine = nine.replace(":no", ":yes")
    with held_role.hold(host, "r0"):
        assert is_held(host, drbd, told)
    assert not is_held(host, drbd, told)


def test_a_role_that_something_else_has_promoted_is_left_to_that(host, drbd, told):
    drbd.role = "Primary"
    with held_role.hold(host, "r0"):
        pass
    assert (drbd.role, told, held_mark.list_marked(host)) == ("Primary", {}, [])


def test_a_refused_promotion_leaves_no_mark(host, drbd, told):
    drbd.lose_peer()
    with pytest.raises(OcfError, match="n2 may hold newer data"), held_role.hold(host, "r0"):
        pass
    assert not is_held(host, drbd, told)


def test_the_clones_parameters_hold_for_the_role(host, drbd, act):
    drbd.lose_peer()
    act("monitor", meta=PLAIN_CLONE, stale_data_guard="false")
    with held_role.hold(host, "r0"):
        assert drbd.role == "Primary"


def test_a_promotion_without_the_peer_takes_back_a_permission_for_two(host, drbd, act):
    drbd.lose_peer()
    act("monitor", meta=PLAIN_CLONE, stale_data_guard="false")
    drbd.shown = "net { allow-two-primaries yes; }"
    with held_role.hold(host, "r0"):
        assert (drbd.role, drbd.shown) == ("Primary", "net { allow-two-primaries no; }")


def test_the_mark_stays_while_the_demotion_has_no_answer(host, drbd, logged):
    held_mark.write(host, "r0")
    drbdsetup = drbd._drbdsetup
    drbd._drbdsetup = lambda argv: CommandTimeout if argv[1] == "secondary" else drbdsetup(argv)
    held_role.HeldRole(host, "r0").release()
    assert held_mark.is_marked(host, "r0")
    assert "r0: stays promoted: drbdsetup did not end" in logged[-1]


def test_the_monitor_demotes_what_nothing_uses(host, drbd, told, act, reasons):
    held_role.HeldRole(host, "r0").promote()
    assert (act("monitor", meta=PLAIN_CLONE), reasons) == (0, [])
    assert not is_held(host, drbd, told)


def test_an_attribute_that_cannot_be_read_is_not_taken_for_absent(host, drbd):
    drbd.cluster = None
    with pytest.raises(CommandError, match="does not reach the cluster"):
        cluster_nodes.query_held(held_role.HeldRole(host, "r0"), "r0")


# -------------------------------------------------------------------- the hook


@pytest.fixture
def source(drbd, told, act):
    """n2 has the guest, and migrates it to this node."""
    drbd.find_peer(role="Primary")
    act("monitor", meta=PLAIN_CLONE)
    drbd.ran.clear()
    told["n2"] = held_mark.MIGRATING


@BOTH_VERSIONS
@pytest.mark.usefixtures("source")
def test_the_hook_promotes_the_target_and_demotes_it_when_its_qemu_ends(host, drbd, told, capsys, nine):
    drbd.nine = nine
    assert call_hook(host, "migrate") == 0
    assert is_held(host, drbd, told)
    assert call_hook(host, "release") == 0
    assert not is_held(host, drbd, told)
    assert not host.exists(dual_primary_mark("r0"))
    assert capsys.readouterr().out == ""


@pytest.mark.usefixtures("source")
def test_the_source_hears_of_the_target_before_that_can_write(host, drbd):
    call_hook(host, "migrate")
    verbs = [argv[1] for argv in drbd.ran]
    assert verbs.index("--private") < verbs.index("primary")


@pytest.mark.parametrize("role", ["Secondary", "Primary"])
@pytest.mark.usefixtures("source")
def test_the_hook_refuses_replicas_that_are_not_in_step(host, drbd, told, capsys, role):
    drbd.role = role
    drbd.replication = "SyncTarget"
    assert call_hook(host, "migrate") == 1
    error = f"libvirt says: Hook script execution failed: unexpected exit status 1: {capsys.readouterr().err.strip()}"
    assert drbd_disks.explain_failure(error, "n1").startswith("n1: r0: cannot allow two primaries: volume 0 is not in")
    assert not is_held(host, drbd, told)


@pytest.mark.parametrize(("value", "is_promoted"), [(held_mark.MIGRATING, True), (held_mark.PROMOTED, False)])
@pytest.mark.usefixtures("source")
def test_the_monitor_waits_for_the_arriving_qemu_until_the_source_gives_up(host, drbd, told, act, value, is_promoted):
    call_hook(host, "migrate")
    told["n2"] = value
    assert act("monitor", meta=PLAIN_CLONE) == 0
    assert is_held(host, drbd, told) == is_promoted


@pytest.mark.usefixtures("source")
def test_a_mark_that_was_copied_from_another_guest_does_not_count(host, drbd):
    copied = XML.replace(f"<uuid>{UUID}", f"<uuid>{UUID[:-1]}2")
    assert qemu_process.parse_drbd_mark(copied) == ("", "", [])
    assert (call_hook(host, "migrate", copied), drbd.ran) == (0, [])


def test_other_errors_of_a_migration_stay_as_they_are():
    error = "libvirt says: Could not open '/srv/web1.raw': Read-only file system"
    assert drbd_disks.explain_failure(error, "n2") == error


def test_a_replica_is_not_promoted_during_its_demotion(host, drbd, told, monkeypatch):
    monkeypatch.setattr(host, "lock", lambda *_path, **_options: None)
    with pytest.raises(OcfError, match="its demotion has not ended"), held_role.hold(host, "r0"):
        pass
    assert not is_held(host, drbd, told)


def test_a_promotion_waits_for_the_fencing_of_a_lost_peer(host, drbd, act):
    act("monitor")
    drbd.lose_peer()
    drbd.cluster["n2"] = "unclean"
    host.after(45.0, lambda: drbd.cluster.update(n2="off"))
    assert act("promote", timeout=90.0) == 0


def test_a_full_run_takes_an_empty_mark(host, drbd, told, monkeypatch):
    fill(host, monkeypatch, "/run")
    with held_role.hold(host, "r0"):
        assert drbd.role == "Primary"
        assert held_mark.is_marked(host, "r0")
    assert drbd.role == "Secondary"


def test_the_hook_demotes_although_run_has_become_read_only(host, drbd, told, monkeypatch):
    held_role.HeldRole(host, "r0").promote()
    host.write(dual_primary_mark("r0"), "target 1.0")
    make_read_only(host, monkeypatch, "/")
    assert libvirt_hook.run(["web1", "release"], XML, host) == 0
    assert drbd.role == "Secondary"
    assert not told
