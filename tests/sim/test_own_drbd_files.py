"""kvmha cluster setup replaces the files of an administrator's own DRBD resources only with --override."""

from __future__ import annotations

from tests.sim import week
from tests.sim.described import unchanged
from tests.sim.tools import timers
from tests.sim.verbs.cluster import DESCRIPTION

SETUP = f"cluster setup {DESCRIPTION}"
COMMON = "/etc/drbd.d/global_common.conf"

BY_HAND = "common { net { protocol C; } }\n"

RESOURCE = """\
resource own {
    on n1 { address ipv4 10.0.0.1:7777; device /dev/drbd77; disk /dev/sdz; meta-disk internal; }
    on n2 { address ipv4 10.0.0.2:7777; device /dev/drbd77; disk /dev/sdz; meta-disk internal; }
}
"""


def test_the_common_file_of_own_resources_is_replaced_only_with_override_and_then_without():
    world = week.set_up_pair()
    files = world.nodes["n2"].files
    rendered = files.read(COMMON)
    files.put(COMMON, BY_HAND)
    world.kvmha("n1", f"{SETUP} --dry-run", rc=0)
    files.put("/etc/drbd.d/own.res", RESOURCE)
    for line in (f"{SETUP} --dry-run", SETUP):
        refusal = unchanged(world, line, rc=2)
        assert f"n2: kvmha has not written {COMMON};" in refusal
        assert "--override" in refusal
    assert files.read(COMMON).decode() == BY_HAND
    world.kvmha("n1", f"{SETUP} --override", rc=0)
    # The watch puts DRBD's secret back.
    timers.wait_for_watch(world)
    assert files.read(COMMON) == rendered
    world.kvmha("n1", SETUP, rc=0)
