"""Render the files of a cluster from its description, by the templates in cluster-templates.

Invariant: in a shell script ``{{ value }}`` is always one word and never shell code, and in cib.xml it is escaped. The
environment does both, so a template cannot forget to.
"""

from __future__ import annotations

import functools
import os
import re
from collections import Counter
from collections.abc import Iterable

import jinja2

from kvmha.cluster.description import configuration, crmsh_commands, node_files, pcs_commands, quoting
from kvmha.cluster.description.cluster_yaml import template_folder
from kvmha.cluster.description.configuration.parts import Configuration
from kvmha.cluster.description.configuration.settings import msgwait_s
from kvmha.cluster.description.creation_commands import creation_argvs
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.description.host_network import (
    EXPORTER_PORT,
    certificate_names,
    firewall_ports,
    list_drbd_ports,
    list_link_addresses,
    migration_names,
)
from kvmha.cluster.description.validation import TEMPLATE_BY_SIZE
from kvmha.errors import UserError
from kvmha.host import data_files
from kvmha.policy.cluster.secret_names import is_secret
from kvmha.policy.timing import HOLD_MS
from kvmha.record import Record
from kvmha.tools.pacemaker import first_cib
from kvmha.tools.pacemaker.cib import Order, Resource

FLAVOURS = {
    "pcs": ("pcs.sh", "cib.sh"),
    "crmsh": ("crmsh.sh", "cib.crm"),
    "cib": ("load.sh",),
}
"""By tool that can load the configuration into a cluster, the files that only this tool needs."""

COMMON_FILES = ("README.md", "cib.xml", "corosync.conf", "hosts", "node.sh", "libvirt/setup.sh")

FIREWALL = "nftables/kvmha.nft"

SECRET_FILES = ("cib.xml", "cib.crm", "cib.sh", "notify.json")
"""These hold the passwords of the fence devices, and of the recipients of alerts."""


def render(description: ClusterDescription, flavour: str = "pcs") -> dict[str, str]:
    """Return each file's text by its name. Raises UserError where the templates are not installed."""
    templates = Templates(description)
    names = [*COMMON_FILES, *FLAVOURS[flavour]]
    if description.migration.transport == "tls":
        names.append("libvirt/certificates.sh")
    if description.sbd and description.sbd.devices:
        names.append("sbd/create.sh")
    files = {name: templates.render(name, flavour=flavour) for name in names}
    for file in node_files.list_node_files(description):
        files[file.source] = templates.render(file.template, **file.words)
    return files


def render_cib(description: ClusterDescription) -> str:
    """Return the whole wanted CIB, without a status."""
    return Templates(description).render("cib.xml")


def render_guests(description: ClusterDescription) -> str:
    """Return a CIB with the wanted guests and their constraints, and nothing else."""
    return _render_parts(description, configuration.build_guests(description))


def render_drbd(description: ClusterDescription) -> str:
    """Return a CIB with the wanted DRBD resources and their constraints, and nothing else."""
    return _render_parts(description, configuration.build_drbd(description))


def render_order(description: ClusterDescription, order: Order) -> str:
    """Return a CIB with one order of resource sets, and nothing else."""
    return _render_parts(description, Configuration(precedence=order))


def _render_parts(description: ClusterDescription, configured: Configuration) -> str:
    template = _environment(".xml").get_template("shared/cib.xml.j2")
    return template.render(cluster=description.cluster, configuration=configured)


def render_corosync_conf(description: ClusterDescription) -> str:
    """Return the wanted corosync.conf."""
    return Templates(description).render("corosync.conf")


def render_open_firewall(description: ClusterDescription, addresses: Iterable[str]) -> str:
    """Return the firewall's table for a change of addresses: it admits these too, and DRBD between any two."""
    members, _tcp, _udp = firewall_ports(description, sorted(addresses))
    return Templates(description).render(FIREWALL, members=members, link_addresses=[])


def file_mode(name: str) -> int:
    """Return the permissions of a rendered file."""
    if name in SECRET_FILES or name.startswith("nut/"):
        return 0o700 if name.endswith(".sh") else 0o600
    return 0o755 if name.endswith(".sh") else 0o644


EMPTY_LINES = re.compile(r"\n{3,}")


class Templates:
    """The templates that suit one cluster, and what they are given."""

    def __init__(self, description: ClusterDescription) -> None:
        # A pair with a second site uses the templates of a pair, too; common ones are in shared.
        self._chain = dict.fromkeys((template_folder(description), *_folders_by_size(description), "shared"))
        self._words = _template_variables(description)

    def render(self, name: str, **more: object) -> str:
        """Return what a template makes of the cluster. Raises UserError if there is no such template."""
        # A file without the suffix is the same for every cluster.
        places = [f"{folder}/{name}.j2" for folder in self._chain] + [f"shared/{name}"]
        template = _environment(os.path.splitext(name)[1]).select_template(places)
        # Omitted parts of a template may leave several empty lines.
        text = EMPTY_LINES.sub("\n\n", template.render({**self._words, **more}))
        if name == "cib.xml":
            _refuse_double_ids(text)
        return text


def _refuse_double_ids(cib: str) -> None:
    """Raise UserError for a CIB that Pacemaker would refuse: its ids are made of the names in cluster.yaml."""
    for made_id, count in Counter(re.findall(r'<(?!resource_ref)\w+ id="([^"]*)"', cib)).most_common(1):
        if count > 1:
            raise UserError(f"two names in the description make the same id in the cluster: {made_id} (rename one)")


@functools.cache
def _environment(suffix: str) -> jinja2.Environment:
    """Return what reads the templates of files with this suffix."""
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(data_files.find_folder("cluster-templates")),
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        autoescape=suffix == ".xml",
        finalize=quoting.shell_word if suffix == ".sh" else None,
    )
    environment.filters.update(quoting.FILTERS, pcs=_pcs_commands, crmsh=_crmsh_commands)
    return environment


def _pcs_commands(record: Record, *parent: Resource | None) -> list[quoting.Raw]:
    """Return the commands of pcs that create a part of the configuration, with marks for passwords."""
    if isinstance(record, Resource):
        record = record.replace(params={**record.params, **_password_marks(record)})
    argvs = creation_argvs(record, pcs_commands, *parent)
    assert argvs is not None
    return [quoting.pcs_words(argv) for argv in argvs]


def _password_marks(resource: Resource) -> dict[str, str]:
    """Return what stands for the passwords of a fence device, by parameter."""
    return {name: f"@{resource.id}/{name}@" for name in resource.params if resource.is_fence_device and is_secret(name)}


def _crmsh_commands(record: Record, *parent: Resource | None) -> list[str]:
    """Return the lines of crmsh that create a part of the configuration."""
    argvs = creation_argvs(quoting.quote_for_crm(record), crmsh_commands, *map(quoting.quote_for_crm, parent))
    assert argvs is not None
    return [quoting.crmsh_words(argv) for argv in argvs]


def _folders_by_size(description: ClusterDescription) -> tuple[str, ...]:
    size = TEMPLATE_BY_SIZE[len(description.nodes)]
    return (f"{size}-qdevice", size) if description.quorum.device and len(description.nodes) == 2 else (size,)


def _template_variables(description: ClusterDescription) -> dict[str, object]:
    """Return the variables of the templates: the fields of cluster.yaml, and what follows from them."""
    members, tcp_ports, udp_ports = firewall_ports(description)
    timing = description.timing
    knet = (
        ("ping_interval", timing.knet_ping_interval),
        ("ping_timeout", timing.knet_ping_timeout),
        ("pong_count", timing.knet_pong_count),
    )
    totem = (
        ("token", timing.token),
        ("token_coefficient", 0),
        ("consensus", timing.consensus),
        ("join", timing.join),
        ("hold", HOLD_MS),
    )
    wait = description.quorum.wait_for_all
    configured = configuration.build_configuration(description)
    resources = [part.primitive for part in configured.parts]
    return {
        "placeholder": {"id": first_cib.ID, "resources": first_cib.RESOURCES, "constraints": first_cib.CONSTRAINTS},
        **{name: getattr(description, name) for name in description._fields},
        "configuration": configured,
        "passwords": [
            (mark, resource.params[name]) for resource in resources for name, mark in _password_marks(resource).items()
        ],
        "node_files": node_files.list_node_files(description),
        "template": template_folder(description),
        "link_options": knet,
        "totem_options": [(name, value) for name, value in totem if value is not None],
        # pcs sets two_node for two nodes by itself, which implies wait_for_all (votequorum(5)).
        "quorum_options": [] if wait is None or len(description.nodes) == 2 else [("wait_for_all", int(wait))],
        "msgwait": msgwait_s(description.sbd) if description.sbd else None,
        "uses_drbd": description.uses_drbd,
        "node_ids": description.node_ids,
        "members": members,
        "link_addresses": list_link_addresses(description),
        "drbd_ports": [ports for ports, _use in list_drbd_ports(description)],
        "exporter_port": EXPORTER_PORT,
        "tcp_ports": [*tcp_ports, (str(EXPORTER_PORT), "the exporter")],
        "udp_ports": udp_ports,
        "migration_names": migration_names(description),
        "certificate_names": certificate_names(description),
    }
