"""What a running guest gets at its next start is named once, and what it has got already is not named."""

from __future__ import annotations

from kvmha.tools.domain import next_start, sizes
from tests.unit.features.guests.commands import XML

MODULE = "<memory model='dimm'><target><size unit='MiB'>1024</size><node>0</node></target></memory></devices>"


def test_memory_that_was_plugged_in_does_not_wait_beside_processors_that_do():
    roomy = sizes.with_room(XML)
    running = roomy.replace("</devices>", MODULE).replace(">1024</memory>", ">2048</memory>")
    defined = sizes.set_memory(roomy, 2048)
    assert next_start.describe_waiting(running, defined) == []
    assert next_start.describe_waiting(running, sizes.set_vcpus(defined, 20)) == [
        "vcpu 20 from its next start on, now 2"
    ]
