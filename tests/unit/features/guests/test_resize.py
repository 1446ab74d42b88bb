"""kvmha guest set: what a running guest gets at once, and what it gets at its next start."""

from __future__ import annotations

import pytest

from kvmha.tools.domain import sizes
from tests.unit.features.guests.commands import XML, files_of, kept_domain, put, run

ROOMY = sizes.with_room(XML)


@pytest.fixture
def libvirt(guest_cluster, libvirts):
    """That of the node on which web1 runs with 1 GiB and two processors, and with room for more."""
    guest_cluster.files["/root/web1.xml"] = ROOMY.encode()
    put(guest_cluster, "add", "/root/web1.xml")
    guest_cluster.set_status({"web1": "n1"})
    return libvirts["n1"].keep(kept_domain(ROOMY, is_persistent=False))


@pytest.mark.parametrize(
    ("field", "message"),
    [
        ("memory=9G", "9216 MiB cannot take effect at once: it was started with a maximum of 8192 MiB"),
        ("memory=1100", "1100 MiB cannot take effect at once: the increase of 76 MiB is not a multiple of 128"),
        ("memory=6G", "6144 MiB cannot take effect at once: n1 has 4096 MiB of memory free"),
        ("memory=512", "512 MiB from its next start on, now 1024"),
        ("vcpu=17", "vcpu 17 cannot take effect at once: it was started with a maximum of 16"),
        ("vcpu=1", "vcpu 1 from its next start on, now 2"),
    ],
)
def test_anything_else_waits_for_the_next_start(guest_cluster, libvirt, capsys, field, message):
    put(guest_cluster, "set", "web1", field)
    assert run(guest_cluster, "show", "web1") == 0
    assert (message in capsys.readouterr().out, libvirt.calls) == (True, [])


def test_a_dry_run_plugs_nothing_in(guest_cluster, libvirt, capsys):
    before = files_of(guest_cluster)
    assert run(guest_cluster, "set", "web1", "memory=2G", "--dry-run") == 0
    assert "2048 MiB would take effect at once" in capsys.readouterr().out
    assert (files_of(guest_cluster), libvirt.calls) == (before, [])
