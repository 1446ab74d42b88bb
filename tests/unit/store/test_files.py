"""The table of files: each release's samples are read, and nothing keeps a file of kvmha's beside it."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.actions.command_frame import tasks
from kvmha.actions.status import recovery_limits
from kvmha.alert import boot_loop, held_back, power_on
from kvmha.cluster.downtime import drill_store
from kvmha.cluster.state import site_state, start_times
from kvmha.features.drill.faults import daemons, node_fault
from kvmha.features.reconcile import departures
from kvmha.nodes import lock
from kvmha.ocf import state_file
from kvmha.resources.drbd import peer_data_store
from kvmha.resources.virtual_domain import started_domains
from kvmha.resources.virtual_domain.migration import migration_checks, migration_history
from kvmha.resources.virtual_domain.starting import node_memory
from kvmha.store import decision_reader, files
from kvmha.store.row import TEXT
from kvmha.tools.network import guest_ports
from tests.fakes import FakeHost
from tests.places import relocate
from tests.unit.store import samples
from tests.unit.store.sources import CHECKOUT, is_part, list_strings, read_modules

READERS = {
    "DECISIONS": lambda host: list(decision_reader.read_entries(host)),
    "DRILL_FAULT": node_fault.find_fault,
    "DRILL_RECORDS": drill_store.read_outcomes,
    "DRILL_RUNNER": lock.read_holder,
    "FENCINGS": lambda host: boot_loop.read(host, "n2"),
    "KILLED_AGENT": daemons.read_kill_time,
    "KNOWN_GUESTS": lambda host: started_domains.parse(files.KNOWN_GUESTS.entry("web1").read_text(host)),
    "LASTING_DRILL_FAULT": node_fault.find_fault,
    "RESERVED_MEMORY": lambda host: node_memory._read_reserved(host, "db1"),
    "MIGRATIONS": lambda host: migration_history.read(host, "web1"),
    "MIGRATION_CHECKS": lambda host: migration_checks.read(host, "web1"),
    "PACEMAKER_SENT_ALERTS": lambda host: held_back.read_counts(host, files.PACEMAKER_SENT_ALERTS),
    "PEER_DATA": lambda host: [peer_data_store.read(host, name).peers for name in ("web1-vda", "web1-vdb")],
    "PORT_VLANS": guest_ports._read_noted_vlans,
    "POWER_ON_NOTES": lambda host: power_on._read_fencing_time(host, "n2"),
    "PREDICTIONS": lambda host: files.PREDICTIONS.read(host, recovery_limits._decode_predictions),
    "SENT_ALERTS": lambda host: held_back.read_counts(host, files.SENT_ALERTS),
    "SITE_RECORDS": site_state.read_machine_state,
    "SITE_WATCH": site_state.read_watch,
    "STARTED_DOMAINS": lambda host: started_domains.read(host, "web1"),
    "START_TIMES": lambda host: start_times._parse(files.START_TIMES.read_text(host), "n1"),
    "STATE_FILES": lambda host: state_file.read(host, "start-times", "web1"),
    "STAYING_GUESTS": lambda host: departures.is_due(host, "web1"),
    "TASKS": lambda host: list(tasks.read_own(host)),
}
"""Who reads the rows for which the table's record does not say all."""

OWN_PATH = re.compile(r"/(?:etc/kvmha|(?:run|var)/(?:[a-z]+/)?kvmha)[\w./-]*")

REPEAT_PATHS = {
    "__init__.py",
    "features/reconcile/has_work.py",
    "features/reconcile/observer.py",
    "features/reconcile/triggers.py",
    "ocf/state_file.py",
    "resources/drbd/lasting_file.py",
    "resources/drbd/peer_data_store.py",
    "resources/virtual_domain/started_domains.py",
    "tools/qemu/qemu_process.py",
    "tools/linux/unwritable_folders.py",
    "tools/systemd/timer_rest.py",
}
"""Monitors or has-work load these, and not the store."""

OTHER_JSON = {
    "cluster/state/node_query.py": "a file that the user names",
    "features/reconcile/old_forms.py": "strings in a script",
    "tools/block/lvm.py": "LVM's reports",
    "tools/qemu/uefi_variables.py": "QEMU's descriptors of firmware",
}
"""What is parsed in the modules that have both JSON and a file."""


def name_sample(sample):
    return f"{sample[0]}{sample[1]}"


def make_host():
    host = FakeHost()
    host.cmdline = lambda _pid: ("VirtualDomain", "start")
    return host


def test_each_row_with_a_form_of_its_own_has_a_sample():
    sampled = {samples.find_name(path) for _release, path, _text in samples.read_all()}
    assert [name for name, row in samples.ROWS.items() if row.record and name not in sampled] == []


def test_each_row_that_names_no_class_has_a_reader():
    assert {name for name, row in samples.ROWS.items() if row.record in (TEXT, "dict", "list")} <= set(READERS)


@pytest.mark.parametrize("sample", samples.read_all(), ids=name_sample)
def test_what_a_release_has_stored_is_read_and_stored_again_as_it_was(sample, monkeypatch):
    _release, path, text = sample
    name = samples.find_name(path)
    row = samples.ROWS[name]
    relocate(monkeypatch, getattr(files, name), row.place)
    if name in READERS:
        host = make_host()
        host.write(path, text)
        assert READERS[name](host) != READERS[name](make_host())
    again = samples.store_again(path, text)
    if row.record != TEXT and row.migrate is None and json.loads(again) != json.loads(text):
        # The record has gained fields.
        assert is_part(json.loads(text), json.loads(again))
    elif row.migrate is None:
        assert again == text


def test_only_the_table_has_paths_and_the_modules_of_monitors():
    """A path within a sentence or a shell script is no reader's, and the next test holds it to the table."""
    sources = {name: source for name, source in read_modules().items() if OWN_PATH.search(source)}
    assert {name for name in sources if any(map(OWN_PATH.match, list_strings(sources[name])))} == REPEAT_PATHS


def test_each_path_that_is_repeated_is_the_tables():
    others = (*CHECKOUT.glob("handlers/*"), *CHECKOUT.glob("packaging/systemd/*"))
    texts = (*read_modules().values(), *(path.read_text() for path in others if path.is_file()))
    paths = {path.rstrip("./") for text in texts for path in OWN_PATH.findall(text)}
    rows = [row for row in samples.ROWS.values() if row.path != files.RUN]
    unknown = {path for path in paths if not any(f"{path}/".startswith(f"{row.path}/") for row in rows)}
    assert unknown == {files.ETC, files.LIB, files.RUN}


def test_only_the_store_has_the_json_of_kvmhas_files():
    direct = re.compile(r"json\.loads\([\w.]*host\.read|host\.write\w*\(.*json\.dumps")
    for name, source in read_modules().items():
        if direct.search(source) or ("kvmha.store.files" in source and "json.loads" in source):
            assert name in OTHER_JSON


def test_only_the_store_packs_and_knows_of_newer_formats():
    pattern = re.compile(r"zlib\.(?:de)?compress\(|written by a newer kvmha")
    # That is a stream of a disk's bytes between sites, of which nothing is kept.
    others = {name: source for name, source in read_modules().items() if not name.endswith("/sent_changes.py")}
    assert [name for name, source in others.items() if pattern.search(source)] == []
