"""What a forecast is made from: measured where that is possible, and never on a guest that moves."""

from __future__ import annotations

import threading
from types import SimpleNamespace

import pytest

from kvmha.features.migration import prediction
from kvmha.policy.migration.migration_path import MigrationPath
from kvmha.policy.migration_prediction import DEFAULT_BANDWIDTH_MIB_S
from kvmha.tools.libvirt import LibvirtSilent
from tests.fakes import FakeHost


class Libvirt:
    """A libvirt that measures 12 MiB/s, and remembers being asked to."""

    def __init__(self, job: str = "", *, is_silent: bool = False) -> None:
        self.job_now = job
        self.is_silent = is_silent
        self.measured = 0

    def job(self, _guest):
        if self.is_silent:
            raise LibvirtSilent("libvirtd does not answer")
        return self.job_now

    def dirty_mib_s(self, _guest):
        self.measured += 1
        return 12.0

    def migration_note(self, _guest):
        return ""


DEFAULTS = {"migration_schedule": "default"}


def make_guest(libvirt, name="web1", **params):
    return SimpleNamespace(
        name=name,
        nodes=("n1",),
        source="n1",
        host=FakeHost(),
        identity=None,
        timeout_s=120.0,
        libvirt=lambda _node: libvirt,
        param=lambda name: params.get(name, DEFAULTS.get(name, "")),
    )


@pytest.fixture
def basis(mocker):
    """Return a function that makes the basis of a forecast, of a guest with these parameters."""
    mocker.patch.object(prediction, "touched_memory_mib", return_value=None)

    def made(path, **params):
        return prediction.gather_inputs(make_guest(Libvirt(), **params), path, memory_mib=256.0, dirty_mib_s=None)

    return made


def test_the_guests_of_a_host_are_measured_at_the_same_time():
    all_have_begun = threading.Barrier(15, timeout=60)

    class Waiting(Libvirt):
        def dirty_mib_s(self, guest):
            all_have_begun.wait()
            return super().dirty_mib_s(guest)

    guests = [make_guest(Waiting(), f"g{number}") for number in range(15)]
    assert prediction.measure_dirty_rates(guests) == {guest.name: 12.0 for guest in guests}


@pytest.mark.parametrize("job", ["migration out", "migration in", "dump"])
def test_a_guest_that_has_a_job_is_not_measured_for_they_share_the_log_of_written_pages(job):
    libvirt = Libvirt(job)
    assert (prediction.measure_dirty_mib_s(make_guest(libvirt)), libvirt.measured) == (None, 0)


def test_nor_is_one_of_which_that_cannot_be_told():
    silent = Libvirt(is_silent=True)
    assert (prediction.measure_dirty_mib_s(make_guest(silent)), silent.measured) == (None, 0)


@pytest.mark.parametrize(
    ("path", "params", "speed"),
    [
        (MigrationPath(), {}, DEFAULT_BANDWIDTH_MIB_S),
        (MigrationPath(speed_mib_s=80.0), {}, 80.0),
        (MigrationPath(speed_mib_s=80.0), {"migration_bandwidth": "20"}, 20.0),
        (MigrationPath(speed_mib_s=80.0), {"migration_speed": "20"}, 20.0),
        (MigrationPath(speed_mib_s=80.0), {"migration_bandwidth": "200"}, 80.0),
    ],
)
def test_the_path_is_as_fast_as_it_is_known_to_be_and_never_faster_than_it_may(basis, path, params, speed):
    assert basis(path=path, **params)["path_mib_s"] == speed
