"""Read and validate the site.yaml of a single machine that stands by for a cluster."""

from __future__ import annotations

import functools

import yaml

from kvmha.cluster.description import cluster_yaml, parsers, site_validation
from kvmha.cluster.description.fields import CLUSTER, Backup
from kvmha.cluster.description.fields.site import CLUSTER_NAME
from kvmha.cluster.description.yaml_reader import Field, Reader, build_record
from kvmha.host import Host
from kvmha.policy.sites.site import SiteSettings
from kvmha.record import Record
from kvmha.store.files import SITE_YAML

FIELDS = (
    Field(name="name", parse=parsers.cluster_name, required=True, help="This site's name.", expects=CLUSTER_NAME),
    *(field.replace(required=True) for field in CLUSTER if field.name in ("backup", "site")),
)


class MachineDescription(Record):
    """The whole site.yaml."""

    name: str
    backup: Backup
    site: SiteSettings


def read(host: Host, path: str = SITE_YAML.path) -> MachineDescription:
    """Read the file. Raises DescriptionError, and UserError if it cannot be read."""

    def read_nodes(root: yaml.Node | None) -> MachineDescription:
        reader = Reader(keeps_all=True, read_probe=functools.partial(cluster_yaml.read_value, host, path))
        if root is None:
            raise cluster_yaml.text_error(path, "empty (expected the fields name, backup and site)")
        values = reader.group(root, FIELDS, "")
        reader.report_all(site_validation.find_machine_errors(values))
        if reader.mistakes:
            raise cluster_yaml.DescriptionError(path, reader.mistakes)
        description: MachineDescription = build_record(values, FIELDS, MachineDescription)
        return description

    return cluster_yaml.parse_yaml(cluster_yaml.read_text(host, path), path, read_nodes)
