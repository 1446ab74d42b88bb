"""Limits as people write them, and their places in a definition."""

from __future__ import annotations

import pytest

from kvmha.policy.guests.rate_limits import LimitError, expand, format_value, parse_value, summarize
from kvmha.tools.domain.rate_limits import read_limits, with_limits

MAC = "52:54:00:00:00:0a"

XML = f"""\
<domain><name>db1</name><devices>
  <disk><target dev="vda"/></disk>
  <disk><target dev="vdb"/></disk>
  <disk device="cdrom"><target dev="sda"/></disk>
  <interface type="bridge"><mac address="{MAC.upper()}"/></interface>
  <interface type="vhostuser"><mac address="52:54:00:00:00:0b"/></interface>
</devices></domain>"""


@pytest.mark.parametrize(
    ("name", "text", "value", "shown"),
    [
        ("iops", "200", 200, "200"), ("iops.vda", "1.5k", 1500, "1500"), ("iops", "none", 0, "none"),
        ("throughput", "50M", 50 << 20, "50MiB"), ("throughput", "50 MB/s", 50_000_000, "50MB"),
        ("bandwidth", "100Mbit/s", 12_500_000, "100Mbit"), ("bandwidth", "2.5Gbps", 312_500_000, "2500Mbit"),
        ("bandwidth", "10MiB", 10_485_000, "83880kbit"), ("cpu", "50%", 50, "50%"),
    ],
)  # fmt: skip
def test_a_value_is_read_and_what_is_printed_means_the_same(name, text, value, shown):
    assert (parse_value(name, text), format_value(name, value), parse_value(name, shown)) == (value, shown, value)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("iops", "0"), ("iops", "-5"), ("iops", ""), ("iops", "9" * 15), ("iops", "200MiB"), ("throughput", "50"),
        ("throughput", "50Mb"), ("bandwidth", "100M"), ("bandwidth", "100"), ("cpu", "50"), ("cpu", "101%"),
        ("cpu", "1%"), ("cpu.vda", "50%"), ("speed", "200"), ("bandwidth.eth0", "1Gbit"),
    ],
)  # fmt: skip
def test_what_is_out_of_range_or_has_two_meanings_is_refused(name, text):
    with pytest.raises(LimitError, match=f"^{name}: .*expected"):
        parse_value(name, text)


def test_limits_are_written_read_and_taken_off_without_a_trace():
    given = {"iops.vdb": "50", "iops": "200", "throughput": "1GiB", "bandwidth": "1Gbit", "cpu": "25%"}
    xml = with_limits(XML, expand(given, read_limits(XML)))
    assert (xml.count('average="125000"'), xml.count("<quota>25000</quota>")) == (2, 1)
    del given["iops"]
    assert summarize(read_limits(xml)) == {**given, "iops.vda": "200"}
    assert with_limits(xml, expand({}, read_limits(xml), is_complete=True)) == XML


@pytest.mark.parametrize(
    ("name", "place", "part"),
    [
        ("iops.vda", "</disk>", "<iotune><read_iops_sec>100</read_iops_sec></iotune>"),
        ("throughput.vda", "</disk>", "<iotune><group_name>all</group_name></iotune>"),
        (f"bandwidth.{MAC}", "</interface>", "<bandwidth><inbound average='1000'/></bandwidth>"),
        ("cpu", "</domain>", "<cputune><period>1000</period><quota>1000</quota></cputune>"),
    ],
)
def test_finer_limits_of_the_xml_are_neither_replaced_nor_taken_off(name, place, part):
    now = read_limits(XML.replace(place, part + place, 1))
    assert name not in expand({}, now, is_complete=True)
    with pytest.raises(LimitError, match="finer limits"):
        expand({name.partition(".")[0]: "none"}, now)
