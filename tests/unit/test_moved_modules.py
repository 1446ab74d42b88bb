"""Each module of 0.3.0 can be imported by its name of then."""

import importlib
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.conftest import PROGRAMS

OLD_MODULES = (Path(__file__).parents[1] / "contract/recorded/kvmha-0.3.0/modules.txt").read_text().split()


def run_python(checkout, source, *options):
    argv = [sys.executable, *options, "-c", f"import sys; sys.path.insert(0, {str(checkout)!r}); {source}"]
    return subprocess.check_output(argv, text=True).strip()


def test_each_module_is_found():
    assert len(OLD_MODULES) > 1000
    programs = {name.rpartition(".")[2] for name in PROGRAMS}
    for name in OLD_MODULES:
        if name.rpartition(".")[2] in programs:
            assert importlib.util.find_spec(name)
        else:
            assert importlib.import_module(name)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("gather.fence_trials", "cluster.state.fence_trials"),
        ("guests.disks.grow", "features.guests.disks.grow"),
        ("guests.disks.guest_disks", "features.guests.disks.changed_guest"),
        ("partitions.survivor", "cluster.whatif.survivor"),
        ("storage.claims", "storage.exclusive_use"),
        ("observe.power_on", "alert.power_on"),
    ],
)
def test_no_module_is_loaded_twice(old, new):
    module = importlib.import_module(f"kvmha.{old}")
    assert module is importlib.import_module(f"kvmha.{new}")
    assert module.__spec__.name == f"kvmha.{new}"


def test_an_old_folder_has_its_functions_and_its_modules(checkout):
    source = "from kvmha.gather import gather_node, durations; print(gather_node.__module__, durations.__name__)"
    assert run_python(checkout, source) == "kvmha.cluster.state.node_facts kvmha.cluster.state.durations"


def test_a_handler_without_site_finds_them_too(checkout):
    source = "from kvmha.observe.pacemaker_alert import main; print(main.__module__)"
    assert run_python(checkout, source, "-IS") == "kvmha.alert.pacemaker_alert"


def test_the_table_is_not_loaded_for_todays_names(checkout):
    source = "import kvmha.cli.main, kvmha.resources.virtual_domain; print('kvmha.moved_modules' in sys.modules)"
    assert run_python(checkout, source) == "False"


@pytest.mark.parametrize("name", ["kvmha.attic", "kvmha.gather.attic", "kvmha.cluster.attic"])
def test_a_module_that_never_was_is_named_as_it_was_asked_for(name):
    with pytest.raises(ModuleNotFoundError) as raised:
        importlib.import_module(name)
    assert raised.value.name == name
