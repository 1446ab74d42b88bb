"""What a running guest gets at its next start is named once, and what it has got already is not named."""

from __future__ import annotations

import pytest

from kvmha.tools.domain import addresses, next_start, sizes
from tests.unit.features.guests.commands import XML

MODULE = "<memory model='dimm'><target><size unit='MiB'>1024</size><node>0</node></target></memory></devices>"

DOMAIN = "<domain type='kvm'><name>web1</name><memory unit='MiB'>64</memory>{}</domain>"
CPU = "<cpu mode='custom'><model>Haswell</model>"


def test_memory_that_was_plugged_in_does_not_wait_beside_processors_that_do():
    roomy = sizes.with_room(XML)
    running = roomy.replace("</devices>", MODULE).replace(">1024</memory>", ">2048</memory>")
    defined = sizes.set_memory(roomy, 2048)
    assert next_start.describe_waiting(running, defined) == []
    assert next_start.describe_waiting(running, sizes.set_vcpus(defined, 20)) == [
        "vcpu 20 from its next start on, now 2"
    ]


@pytest.mark.parametrize(
    ("element", "line"),
    [
        (f"{CPU}<feature policy='require' name='md-clear'/></cpu>", "cpu: feature md-clear policy none -> require"),
        (f"{CPU}</cpu><features><smm state='on'/></features>", "features: added"),
        (f"{CPU}</cpu><devices><controller type='scsi'/></devices>", "controller scsi: added"),
        (f"{CPU}</cpu><devices><watchdog model='itco'/></devices>", "watchdog itco: added"),
    ],
)
def test_what_libvirt_may_add_waits_if_only_the_definition_has_it(element, line):
    plain = DOMAIN.format(f"{CPU}</cpu>")
    richer = DOMAIN.format(element)
    (waiting,) = next_start.describe_waiting(plain, richer)
    assert waiting.startswith(line)
    assert next_start.describe_waiting(richer, plain) == []


@pytest.mark.parametrize(
    ("started", "lines"),
    [
        ("<feature policy='require' name='aes'/>", ["cpu: feature aes policy require -> none, from its next start on"]),
        ("<feature policy='disable' name='hle'/>", ["cpu: feature hle policy disable -> none, from its next start on"]),
        ("<feature policy='disable' name='monitor'/>", []),
        ("<feature policy='require' name='pcid'/>", []),
    ],
)
def test_a_feature_waits_that_the_definition_has_lost_since_the_start(started, lines):
    defined = DOMAIN.format(f"{CPU}<feature policy='require' name='pcid'/></cpu>")
    assert next_start.describe_dropped_features(DOMAIN.format(f"{CPU}{started}</cpu>"), defined) == lines


def test_features_that_libvirt_has_spelled_out_do_not_wait():
    started = "<cpu mode='custom' check='full'><model>Haswell</model><feature policy='require' name='ss'/></cpu>"
    assert next_start.describe_dropped_features(DOMAIN.format(started), DOMAIN.format(f"{CPU}</cpu>")) == []


def test_the_spare_port_that_follows_a_plugged_device_does_not_wait_but_more_ports_do():
    port = "<controller type='pci' index='1' model='pcie-root-port'/>"
    device = "<rng model='virtio'><address type='pci' bus='0x01' slot='0x00'/></rng>"
    running = DOMAIN.format(f"<devices>{port}{device}</devices>")
    with_spare = addresses.add_port(running)
    assert next_start.describe_waiting(running, with_spare) == []
    assert len(next_start.describe_waiting(running, addresses.add_port(with_spare))) == 2
