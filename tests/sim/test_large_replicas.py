"""A new replica of a large disk has all of its data."""

from __future__ import annotations

from kvmha.policy.values.units import TIB
from tests.sim.large_pair import DISK, MARKS, SIZE, large_pair, read_marks, replace_disks_of_n2
from tests.sim.moments import held
from tests.sim.pair import replica
from tests.sim.tools import drbd_connection
from tests.sim.tools.drbd_metadata import Bitmap
from tests.sim.tools.lvm import Lvm
from tests.sim.verbs.backups import run
from tests.sim.week import catch_up


def test_a_new_replica_has_the_data_beyond_each_tib_and_costs_only_those():
    world = replace_disks_of_n2(large_pair())
    began_at = world.clock
    catch_up(run(world, "pool repair n2", "undrain n2"))
    assert read_marks(world, "n2") == MARKS
    assert world.clock - began_at < 3600


def test_a_bitmap_that_lacks_a_part_gets_no_generation(mocker):
    # The whole comparison takes seconds then.
    mocker.patch.dict(drbd_connection.UNITS, M=SIZE // 1000)
    world = replace_disks_of_n2(large_pair())
    with held(world, "pool repair n2", "flex-external dump-md") as command:
        metadata = world.nodes["n2"].part(Lvm).volumes[f"vg0/{DISK}.meta"].drbd_metadata
        metadata.bitmap = Bitmap()
        metadata.bitmap.add(0, TIB)
    assert command.done.rc == 0
    catch_up(run(world, "undrain n2"))
    assert read_marks(world, "n2") == MARKS
    assert replica(world, "n2", DISK).size == SIZE
