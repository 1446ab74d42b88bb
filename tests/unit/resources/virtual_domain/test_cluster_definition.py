"""A guest whose definition the cluster keeps: started from that and nothing else, found by its name alone."""

from __future__ import annotations

import sys
from xml.sax.saxutils import quoteattr

import pytest

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from tests.fakes import REFUSES
from tests.unit.resources.virtual_domain.calls import OTHER, REMEMBERED, UUID, call, definition, reason
from tests.unit.resources.virtual_domain.test_migrate_to import call as call_migration
from tests.unit.resources.virtual_domain.test_migrate_to import source, target

__all__ = ["source", "target"]

QUERY = ("cibadmin", "--query", "--xpath", "//cluster_property_set[@id='kvmha-guests']")
GIVEN = {"domain": "web1", "definition": "cluster"}
NO_ANSWER = (102, "", "cibadmin: Could not connect to the CIB API: Transport endpoint is not connected")


def keep(host, xml=None, name="web1", **fields):
    """Have the cluster keep a definition."""
    stored = StoredDefinition(xml=definition() if xml is None else xml, **fields)
    values = guest_definitions.to_properties({name: stored})
    pairs = "".join(f"<nvpair id='{key}' name='{key}' value={quoteattr(value)}/>" for key, value in values.items())
    host.commands[QUERY] = f"<cluster_property_set id='kvmha-guests'>{pairs}</cluster_property_set>"


@pytest.fixture(autouse=True)
def _kept(host, libvirt):
    keep(host)


# ------------------------------------------------------------------------ start


def test_a_guest_starts_from_what_the_cluster_keeps(host, libvirt):
    assert call(host, "start", GIVEN) == codes.SUCCESS
    (guest,) = libvirt.guests
    assert (guest.xml, guest.is_persistent) == (definition(), False)
    assert host.ran.count(QUERY) == 1
    assert call(host, "monitor", GIVEN, interval=10.0) == codes.SUCCESS
    assert call(host, "stop", GIVEN) == codes.SUCCESS
    assert call(host, "monitor", GIVEN) == codes.NOT_RUNNING


def test_passwords_are_in_the_definition_that_libvirt_gets(host, libvirt):
    keep(host, definition(more="<devices><graphics type='vnc'/></devices>"), passwords={"vnc": "s3cret"})
    assert call(host, "start", GIVEN) == codes.SUCCESS
    assert '<graphics type="vnc" passwd="s3cret"/>' in libvirt.guests[0].xml


def test_a_probe_and_a_stop_edit_nothing_and_so_need_no_lxml(host, libvirt, monkeypatch):
    keep(host, definition(more="<devices><graphics type='vnc'/></devices>"), passwords={"vnc": "s3cret"})
    monkeypatch.setitem(sys.modules, "lxml", None)
    assert (call(host, "monitor", GIVEN), call(host, "stop", GIVEN)) == (codes.NOT_RUNNING, codes.SUCCESS)


def test_a_domain_that_is_left_on_the_node_is_not_what_is_started(host, libvirt):
    libvirt.define_guest().xml = definition(more="<!-- old -->")
    keep(host, definition(more="<!-- new -->"))
    assert call(host, "start", GIVEN) == codes.SUCCESS
    assert "create" in libvirt.calls
    assert "start" not in libvirt.calls


WITHOUT = {
    "none": (
        (105, "", "No such device or address"),
        codes.ERR_INSTALLED,
        "web1: no definition in the cluster's configuration (kvmha guest undo --all restores it)",
    ),
    "damaged": (
        "<cluster_property_set><nvpair name='kvmha-guests' value='x'/></cluster_property_set>",
        codes.ERR_GENERIC,
        "web1: cannot read its definition: the property kvmha-guests is damaged (kvmha guest undo --all ",
    ),
}


@pytest.mark.parametrize(("answer", "code", "message"), WITHOUT.values(), ids=WITHOUT)
def test_without_a_definition_nothing_is_started(host, libvirt, answer, code, message, capfd):
    libvirt.define_guest()
    host.commands[QUERY] = answer
    assert call(host, "start", GIVEN) == code
    assert reason(capfd).startswith(message)
    assert not host.processes
    assert call(host, "stop", GIVEN) == codes.SUCCESS


@pytest.mark.parametrize(
    ("xml", "message"),
    [
        (definition("web2"), "web1: its definition in the cluster has the name web2"),
        ("<domain", "web1: the cluster's definition cannot be used: it is not well-formed XML"),
    ],
)
def test_a_definition_that_is_not_the_guests_is_not_started(host, libvirt, xml, message, capfd):
    keep(host, xml)
    assert call(host, "start", GIVEN) == codes.ERR_INSTALLED
    assert reason(capfd).startswith(message)
    assert not host.processes


@pytest.mark.parametrize("answer", [NO_ANSWER, CommandTimeout], ids=["refused", "hangs"])
def test_a_configuration_that_answers_late_is_waited_for(host, libvirt, answer):
    right = host.commands[QUERY]
    host.commands[QUERY] = answer
    host.after(45.0, lambda: host.commands.update({QUERY: right}))
    assert call(host, "start", GIVEN) == codes.SUCCESS


@pytest.mark.parametrize("answer", [NO_ANSWER, CommandTimeout], ids=["refused", "hangs"])
@pytest.mark.parametrize("timeout", [20.0, 90.0, 300.0])
def test_a_configuration_that_does_not_answer_starts_nothing(host, libvirt, answer, timeout, capfd):
    libvirt.define_guest()
    host.commands[QUERY] = answer
    begun = host.clock
    assert call(host, "start", GIVEN, timeout=timeout) == codes.ERR_GENERIC
    told = reason(capfd)
    assert told.startswith("the cluster's configuration does not answer, and web1 is started from nothing else; tried ")
    assert timeout / 2 < host.clock - begun < timeout * 0.7
    assert not host.processes


# ------------------------------------------------------------------- parameters

EXCLUDED = {
    "uuid": ({"domain": UUID}, f'domain="{UUID}" is a UUID (definition=cluster needs the name of the guest)'),
    "config": ({"domain": "", "config": "/a.xml"}, 'config="/a.xml" excludes definition=cluster'),
    "nothing": ({"domain": ""}, "neither config nor domain is set"),
    "snapshot": ({"snapshot": "/srv"}, "snapshot excludes definition=cluster"),
    "save": ({"save_config_on_stop": "1"}, "save_config_on_stop needs config: the definition of this guest is kept by"),
    "sync": ({"sync_config_on_stop": "1"}, "sync_config_on_stop needs config: the definition of this guest is kept by"),
    "image": ({"backingfile": "/a.img"}, "backingfile needs config"),
}


@pytest.mark.parametrize(("more", "message"), EXCLUDED.values(), ids=EXCLUDED)
def test_parameters_that_need_a_file_are_refused(host, libvirt, more, message, capfd):
    for action in ("start", "validate-all"):
        assert call(host, action, {**GIVEN, **more}) == codes.ERR_CONFIGURED
        assert message in reason(capfd)


def test_a_check_of_the_node_reads_the_definition(host, libvirt, capfd):
    assert call(host, "validate-all", GIVEN, level=10) == codes.SUCCESS
    host.commands[QUERY] = (105, "", "")
    assert call(host, "validate-all", GIVEN, level=0) == codes.SUCCESS
    assert call(host, "validate-all", GIVEN, level=10) == codes.ERR_INSTALLED
    assert "kvmha guest undo --all" in reason(capfd)


# ------------------------------------------------------------- the running guest


def test_a_running_guest_is_found_and_stopped_without_any_definition(host, libvirt):
    libvirt.run_guest("other", OTHER, pid=99)
    libvirt.run_guest()
    host.commands[QUERY] = CommandTimeout
    assert call(host, "monitor", GIVEN) == codes.SUCCESS
    assert call(host, "start", GIVEN) == codes.SUCCESS
    assert call(host, "stop", GIVEN) == codes.SUCCESS
    assert list(host.processes) == [99]
    assert QUERY not in host.ran


def test_a_guest_whose_definition_was_removed_says_so_after_a_reload(host, libvirt, capfd):
    assert call(host, "start", GIVEN) == codes.SUCCESS
    right = host.commands[QUERY]
    host.commands[QUERY] = (105, "", "")
    assert call(host, "reload-agent", GIVEN) == codes.SUCCESS
    assert call(host, "monitor", GIVEN, interval=10.0) == codes.DEGRADED
    assert "could not start again: web1: no definition in the cluster's configuration" in reason(capfd)
    host.commands[QUERY] = right
    assert call(host, "monitor", GIVEN, interval=10.0) == codes.SUCCESS


def test_a_change_from_a_persistent_domain_is_taken_over_while_the_guest_runs(host, libvirt):
    libvirt.define_guest()
    assert call(host, "start", {"domain": "web1"}) == codes.SUCCESS
    remembered = host.files[REMEMBERED]
    assert call(host, "reload-agent", GIVEN) == codes.SUCCESS
    assert call(host, "monitor", GIVEN, interval=10.0) == codes.SUCCESS
    assert host.files[REMEMBERED] == remembered


# ------------------------------------------------------------------------ moves


def test_a_guest_moves_to_a_node_that_has_nothing_of_it(host, libvirt, target):
    libvirt.run_guest()
    target.trouble["read_file"] = REFUSES
    assert call_migration(host, "migrate_to", config="", **GIVEN) == codes.SUCCESS
    assert "persistent_domain" not in target.calls
    assert "read_file" not in target.calls


def test_a_domain_that_is_left_here_does_not_move_along(host, libvirt, target):
    libvirt.run_guest().is_persistent = True
    assert call_migration(host, "migrate_to", config="", **GIVEN) == codes.SUCCESS
    assert [order.is_persistent for order in libvirt.orders] == [False]


@pytest.mark.parametrize("answer", [CommandTimeout, (105, "", "")], ids=["hangs", "none"])
def test_a_guest_that_has_arrived_stays_whatever_the_configuration_says(host, libvirt, source, answer):
    guest = libvirt.run_guest()
    guest.mark = "web1"
    libvirt.put_state(guest, "running", "migrated")
    host.commands[QUERY] = answer
    assert call_migration(host, "migrate_from", config="", timeout=60.0, **GIVEN) == codes.SUCCESS
    assert call(host, "monitor", GIVEN) == codes.SUCCESS
