"""Pacemaker's configuration (CIB): read from XML into the values of ``kvmha.tools.cib.records``.

The only reader of CIB XML. It takes what the schemas of Pacemaker 2.0 to 3.0 allow, references (id-ref) resolved;
what it does not know it keeps and names in ``Cib.unread`` instead of failing.
"""

from __future__ import annotations

import functools

from lxml import etree

from kvmha.errors import UserError
from kvmha.host import CommandError, CommandFailed
from kvmha.tools.cib import escaping, node_status
from kvmha.tools.cib.reader import Reader
from kvmha.tools.cib.records import (
    STONITH,
    Alert,
    Cib,
    Colocation,
    Expression,
    FencingLevel,
    Location,
    Node,
    Operation,
    OptionSet,
    Order,
    Recipient,
    Resource,
    ResourceSet,
    Rule,
    Tag,
    Ticket,
    Unread,
)  # fmt: skip
from kvmha.tools.cib.values import is_true, operation_timeout_ms, parse_interval_ms, parse_timeout_ms

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any as Element

    from kvmha.host import Host

__all__ = [
    "Alert", "Cib", "Colocation", "Expression", "FencingLevel", "Location", "Node", "Operation",
    "OptionSet", "Order", "Recipient", "Resource", "ResourceSet", "Rule", "STONITH", "Tag", "Ticket", "Unread",
    "apply_edit", "format_tree", "is_true", "operation_timeout_ms", "parse", "parse_interval_ms", "parse_resource",
    "parse_timeout_ms", "parse_tree", "query", "query_argv",
]  # fmt: skip

PROGRAM = "cibadmin"

VERSION_ARGV = (PROGRAM, "--query", "--no-children")
"""Prints the root element alone, whose counters grow with each change of configuration or status."""


def query_argv() -> tuple[str, ...]:
    """Return the command that prints the live CIB, state of the nodes included (cibadmin(8))."""
    return (PROGRAM, "--query")


def query(host: Host, *, timeout: float = 30.0) -> str:
    """Return the XML of the CIB of the cluster that this host is in. Raises CommandError."""
    return host.run(*query_argv(), timeout=timeout).out


def held_node(host: Host, resource: str, *, timeout: float) -> str:
    """Return the node on which a resource is held for a move with its disks; nothing where it is not.

    Raises CommandError.
    """
    from kvmha.tools.cib import move_constraint

    try:
        return move_constraint.held_node(parse_tree(query(host, timeout=timeout)), resource)
    except UserError:
        return ""


MAX_BYTES = 32 * 1024 * 1024
"""Bytes of a CIB. Reading one takes about twenty times its size of memory."""


def parse_tree(text: str | bytes, source: str = "the CIB") -> Element:
    """Return the root of a document. Raises UserError if it is not a CIB; entities are not expanded."""
    if len(text) > MAX_BYTES:
        size, limit = len(text) >> 20, MAX_BYTES >> 20
        raise UserError(f"{source}: too large: {size} MiB (at most {limit} MiB, about 3,000 guests)")
    parser = etree.XMLParser(resolve_entities=False, no_network=True, remove_blank_text=True)
    try:
        root = etree.fromstring(text.encode() if isinstance(text, str) else text, parser)
    except etree.XMLSyntaxError as error:
        raise UserError(f"{source}: not XML: {error.msg} (expected the output of cibadmin --query)") from None
    if root.tag != "cib" or root.find("configuration") is None:
        raise UserError(f"{source}: no <configuration> in a <cib> (expected the output of cibadmin --query)")
    return root


def format_tree(root: Element) -> str:
    """Return a document as text, indented."""
    return _format_element(root, pretty_print=True)


def _format_element(element: Element, *, pretty_print: bool = False) -> str:
    text: str = etree.tostring(element, encoding="unicode", pretty_print=pretty_print, with_tail=False)
    return text


@functools.lru_cache(maxsize=1)
def parse(text: str | bytes, source: str = "the CIB") -> Cib:
    """Read a whole CIB from XML. Raises UserError where it is none; ``source`` names it there.

    The last one is kept: whoever judges a cluster reads the same CIB several times.
    """
    return Reader(parse_tree(text, source), _format_element).cib()


def parse_resource(element: Element) -> Resource:
    """Read one resource of a document, with what is inside it."""
    return Reader(element.getroottree().getroot(), _format_element).resource(element, "")


def apply_edit(host: Host, edit: Callable[[Element], object], *, timeout: float = 60.0) -> None:
    """Change the live configuration in one transaction: ``edit`` is given the root, and changes it in place.

    What others write at the same time is never overwritten: a patch fits one version only, and when that has passed,
    ``edit`` is given the next. Waits while this node joins the cluster. Raises CommandError, and what ``edit`` raises.
    """
    until = host.now() + timeout
    while True:
        before = query_joined(host, timeout=timeout)
        root = parse_tree(before)
        version = {attribute: root.get(attribute) for attribute in VERSION_ATTRIBUTES}
        edit(root)
        if format_tree(root) == format_tree(parse_tree(before)):
            return
        _refuse_truncated_text(root)
        # A patch leads from one version to a later one; the manager of the CIB takes no other.
        root.set("epoch", str(int(version["epoch"] or 0) + 1))
        root.set("num_updates", "0")
        patch = make_patch(host, before, format_tree(root))
        try:
            host.run(PROGRAM, "--patch", "--xml-pipe", given=patch, timeout=timeout)
            return
        except CommandFailed:
            now = parse_tree(query(host, timeout=timeout))
            if all(now.get(attribute) == version[attribute] for attribute in VERSION_ATTRIBUTES) or host.now() > until:
                raise


def query_joined(host: Host, *, timeout: float) -> str:
    """Return the XML of the CIB once this node has the same as the other members. Raises CommandError.

    A patch is confirmed by this node's copy alone, and nodes with another version refuse it. When a join ends, the
    cluster takes the newest copy, or the coordinator's, and drops what only the others have. So a node that writes
    while it joins can undo all changes of its absence, and members that lost each other for a moment can lose changes
    (seen with Pacemaker 2.1.5; do_dc_join_finalize in its controld_join_dc.c, and the same in 3.0.0).
    """
    until = host.now() + timeout
    while True:
        text = query(host, timeout=timeout)
        node = _find_joining_member(host, parse_tree(text))
        if not node:
            return text
        if host.now() > until:
            raise CommandError((PROGRAM,), f"changed nothing: {node} has not joined the cluster (see crm_mon)")
        host.sleep(JOIN_INTERVAL_S)


JOIN_INTERVAL_S = 0.5


def _find_joining_member(host: Host, root: Element) -> str:
    """Return a node whose copy of the configuration may differ from this one, or nothing.

    Another node that comes back does not count: the members have the same, and it gets theirs.
    """
    # Pacemaker removes the coordinator's id from what it reads from disk. A new cluster has had no coordinator.
    if "dc-uuid" not in root.attrib and root.find("configuration/crm_config//nvpair[@name='dc-version']") is not None:
        return "this node"
    for name, was_member in node_status.joining_nodes(root).items():
        # The cluster's names can be short where the system's are not, and the other way round.
        if was_member or name.partition(".")[0] == host.name().partition(".")[0]:
            return name
    return ""


def _refuse_truncated_text(root: Element) -> None:
    """Raise UserError where the cluster's Pacemaker would break its configuration with a text that is in it."""
    everything = root.find("configuration").iter()
    truncated = next((element for element in everything if any(map(escaping.is_truncated, element.values()))), None)
    if truncated is None:
        return
    version = root.find("configuration/crm_config//nvpair[@name='dc-version']")
    if version is None or not escaping.escapes_fully(version.get("value", "")):
        raise UserError(f"{truncated.get('id')}: its value {escaping.REASON} (nothing was changed)")


VERSION_ATTRIBUTES = ("admin_epoch", "epoch", "num_updates")
"""The attributes of the root that together count every change, those of the status section included."""


def make_patch(host: Host, before: str, after: str) -> str:
    """Return the patch that makes the second CIB of the first, for cibadmin --patch; empty for none."""
    import os

    paths = [f"{DRAFT_FOLDER}/cib-{os.getpid()}-{label}.xml" for label in ("before", "after")]
    try:
        for path, text in zip(paths, (before, after)):
            # A CIB holds the passwords of the fence devices.
            host.write(path, text, mode=0o600)
        # crm_diff(8) exits with 1 where the two differ.
        return host.run("crm_diff", "--original", paths[0], "--new", paths[1], timeout=30.0, ok=(0, 1)).out
    finally:
        for path in paths:
            host.remove(path)


DRAFT_FOLDER = "/run/kvmha"
