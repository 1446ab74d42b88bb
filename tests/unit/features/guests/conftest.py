"""What the tests of the verbs of kvmha guest have: a fixed CIB, and libvirts in memory."""

from __future__ import annotations

import pytest

from tests.unit.features.guests.commands import XML
from tests.unit.features.guests.libvirt_in_memory import libvirts  # noqa: F401
from tests.unit.fixed_cib import (
    FixedCib,
)


@pytest.fixture
def guest_cluster(libvirts):  # noqa: F811
    """A cluster whose other node has everything."""
    host = FixedCib()
    host.files |= {
        "/root/web1.xml": XML.encode(),
        "/srv/web1.qcow2": b"QFI",
        "/proc/meminfo": b"MemTotal: 134217728 kB\n",
    }
    return host
