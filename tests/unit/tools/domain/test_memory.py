"""The memory that a definition asks of its node."""

from __future__ import annotations

import pytest

from kvmha.tools.domain import DomainXmlError
from kvmha.tools.domain.memory import parse_memory, parse_vcpus

MIB = 1024
GIB = 1024 * 1024


def needs(text):
    return parse_memory(f"<domain type='kvm'><name>web1</name>{text}</domain>")


@pytest.mark.parametrize(
    ("text", "kib"),
    [
        ("<memory>262144</memory>", 262144),
        ("<memory unit='KiB'>262144</memory>", 262144),
        ("<memory unit='b'>1025</memory>", 2),
        ("<memory unit='byte'>1048576</memory>", 1024),
        ("<memory unit=''>262144</memory>", 262144),
        ("<memory unit='PiB'>1</memory>", 1024 * 1024 * GIB),
        ("<memory unit='MB'>1024</memory>", 1000000),
        ("<memory unit='G'>2</memory>", 2 * GIB),
        ("<memory unit='TiB'>\n 1 </memory>", 1024 * GIB),
        ("", 0),
        ("<memory unit='GiB'>8</memory><currentMemory unit='GiB'>2</currentMemory>", 2 * GIB),
        ("<memory unit='GiB'>2</memory><currentMemory unit='GiB'>8</currentMemory>", 2 * GIB),
    ],
)
def test_the_memory_is_read_in_every_unit(text, kib):
    assert needs(text).ordinary_kib == kib


BALLOON = "<memory unit='GiB'>8</memory><currentMemory unit='GiB'>2</currentMemory>"


@pytest.mark.parametrize(
    "pinned",
    [
        "<memoryBacking><locked/></memoryBacking>",
        "<memoryBacking><allocation mode='immediate'/></memoryBacking>",
        "<devices><hostdev type='pci'/></devices>",
        "<devices><memballoon model='none'/></devices>",
    ],
)
def test_memory_that_is_there_from_the_first_moment_counts_in_full(pinned):
    assert needs(BALLOON + pinned).ordinary_kib == 8 * GIB


HUGE = "<memory unit='GiB'>8</memory><memoryBacking><hugepages>{}</hugepages></memoryBacking>"
CELLS = "<cpu><numa><cell id='0' memory='6' unit='GiB'/><cell id='1' memory='2' unit='GiB'/></numa></cpu>"


@pytest.mark.parametrize(
    ("text", "pages", "ordinary"),
    [
        pytest.param(HUGE.format(""), {0: 8 * GIB}, 0, id="the-nodes-own-size"),
        pytest.param(HUGE.format("<page size='1' unit='G'/>"), {GIB: 8 * GIB}, 0, id="one-size"),
        pytest.param(HUGE.format("<page size='2048' nodeset='0'/>"), {2048: 8 * GIB}, 0, id="a-guest-without-cells"),
        pytest.param(
            HUGE.format("<page size='1' unit='G' nodeset='1'/><page size='2048'/>") + CELLS,
            {2048: 6 * GIB, GIB: 2 * GIB}, 0, id="two-sizes",
        ),
        pytest.param(
            HUGE.format("<page size='1' unit='G' nodeset='1'/>") + CELLS, {GIB: 2 * GIB}, 6 * GIB, id="one-cell-only"
        ),
    ],
)  # fmt: skip
def test_huge_pages_are_taken_by_size(text, pages, ordinary):
    found = needs(text)
    assert (found.huge_pages, found.ordinary_kib) == (pages, ordinary)


@pytest.mark.parametrize(
    ("text", "nodes"),
    [
        ("<memory mode='strict' nodeset='0-2,^1,5'/>", (0, 2, 5)),
        ("<memory mode='strict' nodeset='1'/>", (1,)),
        ("<memory mode='preferred' nodeset='1'/>", ()),
        ("<memory mode='strict' placement='auto'/>", ()),
        ("", ()),
    ],
)
def test_the_numa_nodes_that_memory_must_come_from(text, nodes):
    assert needs(f"<numatune>{text}</numatune>").numa_nodes == nodes


@pytest.mark.parametrize(
    ("text", "gib"),
    [
        pytest.param(f"<memory unit='GiB'>1</memory>{CELLS}", 8, id="less-than-the-cells"),
        pytest.param(CELLS, 8, id="cells-alone"),
        pytest.param(
            f"{CELLS}<devices><memory model='dimm'><target><size unit='GiB'>2</size></target></memory></devices>", 10,
            id="with-a-module",
        ),
    ],
)  # fmt: skip
def test_with_numa_cells_their_sum_counts(text, gib):
    assert needs(text).mib == gib * 1024


def test_a_comment_is_no_part_of_a_number():
    assert parse_vcpus("<domain><vcpu><!-- was 2 -->8</vcpu></domain>") == 8


@pytest.mark.parametrize(
    "text",
    [
        "<memory>lots</memory>",
        "<memory unit='pages'>1</memory>",
        "<memory>-1</memory>",
        "<numatune><memory mode='strict' nodeset='a'/></numatune>",
        "<numatune><memory mode='strict' nodeset='0-4294967295'/></numatune>",
        "<memory>",
    ],
)
def test_what_cannot_be_read_is_said(text):
    with pytest.raises(DomainXmlError):
        needs(text)
