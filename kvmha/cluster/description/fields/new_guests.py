"""Fields of cluster.yaml about the processor and the machine type of new guests."""

from __future__ import annotations

from kvmha.cluster.description.yaml_reader import Field
from kvmha.policy.hosts import cluster_processor


def _parse_cpu(text: str) -> str:
    cluster_processor.parse_cpu_name(text)
    return text


NEW_GUESTS = (
    Field(
        name="cpu",
        parse=_parse_cpu,
        help="The processor of new guests. Default: what all nodes support.",
        expects=cluster_processor.EXPECTED_CPU,
    ),
    Field(
        name="machine",
        parse=cluster_processor.parse_machine_name,
        help="The machine type of new guests. Without a version, and for an imported guest with another chipset, "
        "the newest that all nodes have.",
        expects=cluster_processor.EXPECTED_MACHINE,
    ),
)
