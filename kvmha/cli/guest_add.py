"""kvmha guest add: check a new guest, add it, and wait until it runs."""

from __future__ import annotations

import functools
import json
import sys

from kvmha.cli import node_objections
from kvmha.cli.guest_store import GuestStore
from kvmha.cluster import adopt
from kvmha.cluster.adopt import AdoptError
from kvmha.cluster.adopt_parameters import KVMHA_AGENTS as SHELL_AGENTS
from kvmha.errors import UserError
from kvmha.gather import stopped_resources
from kvmha.guests import change, definition, overview, safety, takeover
from kvmha.nodes import own_name
from kvmha.tools import cib, libvirt_autostart, qemu_process
from kvmha.tools.domain import graphics_passwords

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any as Element

    from kvmha.guests.change import Author, GuestChange
    from kvmha.guests.takeover import Takeover
    from kvmha.host import Host
    from kvmha.tools.cib import Resource
    from kvmha.tools.libvirt.definitions import KeptDomain

FAILED = 1


def add_guest(args: argparse.Namespace, host: Host, root: Element, author: Author) -> int:
    """Add the guest that the arguments name; return the exit code. Raises UserError if nothing was changed."""
    store = GuestStore(args, host, root)
    resource = cib.parse(cib.format_tree(root)).resource(args.definition)
    if resource is not None and resource.agent in SHELL_AGENTS:
        raise UserError(f"{resource.id}: a guest of {resource.agent} (kvmha adopt {resource.id} comes first)")
    if args.config:
        return _return_definition(args, host, store, resource)
    if resource is not None and takeover.is_needed(resource):
        code = _take_over(args, host, store, resource, author)
        if code or not args.fields:
            return code
        root = store.query()
        store = GuestStore(args, host, root)
    xml, domain = _read_source(args.definition, host, root, resource)
    planned = change.plan_addition(
        host, root, store.described, xml, args.fields, source=args.definition, author=author
    )  # fmt: skip
    if domain is None and planned.definition.name in libvirt_autostart.autostarted_guests(host):
        raise UserError(definition.autostart_error(planned.definition.name, own_name(host)))
    runs = _find_processes(host, domain)
    code = add_planned(args, host, store, planned, domain)
    if code:
        return code
    if runs and _find_processes(host, domain) != runs:
        print(f"kvmha: {planned.name}: has another QEMU process now: it was restarted", file=sys.stderr)
        return FAILED
    return 0


def add_planned(
    args: argparse.Namespace, host: Host, store: GuestStore, planned: GuestChange, domain: KeptDomain | None = None
) -> int:
    """Add a guest, and wait until it runs; return the exit code. Raises UserError if nothing was changed.

    ``domain`` is what libvirt on this node is to give up.
    """
    forgotten = definition.snapshots_error(domain, own_name(host)) if domain is not None else ""
    is_changed = store.apply(planned, command="guest add", objections=filter(None, (forgotten,)))
    if planned.previous is None and planned.name != planned.definition.name:
        store.say(f"{planned.name}: the cluster's name for {planned.definition.name} (name= chooses another)")
    result = "unchanged" if not is_changed else "added" if planned.previous is None else "changed"
    if is_changed:
        store.say(f"{planned.name}: {result}; waiting for the cluster")
    if domain is not None:
        # Before the first monitor, which reports a definition that the cluster does not use.
        kept = definition.release_domain(host, domain)
        if kept:
            print(f"{planned.name}: libvirt on {own_name(host)} keeps its own definition: {kept}", file=sys.stderr)
    return _report(args, store, planned, result)


def _take_over(args: argparse.Namespace, host: Host, store: GuestStore, resource: Resource, author: Author) -> int:
    """Have the cluster keep the definition of a guest that it runs already."""
    planned = takeover.plan_takeover(host, store.query(), resource, store.status, author)
    online = safety.list_online(store.status)
    if not resource.params.get("definition") and planned.stored is not None:
        new, here = definition.parse(planned.stored.xml, resource.id), safety.own_node(host, store.status)
        node_objections.refuse_mistake(host, resource.id, new, here)
        store.refuse(takeover.find_snapshots(host, resource, planned.domain, online), command="guest add")
        store.say_limits(resource.id, new.xml)
    if planned.notes:
        store.say(f"{resource.id}: added to its definition: {', '.join(planned.notes)}")
    code = _move_definition(args, host, store, planned)
    if code == 0 and not resource.params.get("config"):
        for message in takeover.release_domains(host, resource, planned.domain, online):
            print(f"{resource.id}: {message}", file=sys.stderr)
    return code


def _return_definition(args: argparse.Namespace, host: Host, store: GuestStore, resource: Resource | None) -> int:
    """Have a guest start from a file on every node again."""
    if resource is None or (
        resource.params.get("definition") != "cluster" and resource.params.get("config") != args.config
    ):
        raise UserError(
            f"--config: the cluster does not keep the definition of {args.definition} (see kvmha guest list)"
        )
    here = own_name(host, (node.name for node in store.status.nodes))
    root, others = store.query(), [node for node in store.status.nodes if node.name != here]
    planned = takeover.plan_return(host, resource, args.config)
    if takeover.is_returned(root, resource, planned):
        print(json.dumps({"guest": resource.id, "result": "unchanged"}) if args.json else f"{resource.id}: unchanged")
        return 0
    if resource.params.get("definition"):
        online = tuple(node.name for node in others if node.is_online)
        failures = takeover.write_files(host, root, resource, args.config, online)
        failures += tuple(f"{node.name}: offline" for node in others if not node.is_online)
        errors = [f"{args.config}: not written on {failure}" for failure in failures]
        if errors and not args.override:
            # The guest would start there from whatever that file says.
            raise UserError("\n".join((*errors, "the cluster keeps the definition (--override continues)")))
        for error in errors:
            print(f"{error} (copy it there)", file=sys.stderr)
    return _move_definition(args, host, store, planned)


def _move_definition(args: argparse.Namespace, host: Host, store: GuestStore, planned: Takeover) -> int:
    name = planned.swap.resource
    try:
        predict = functools.partial(stopped_resources.predict_stopped, host)
        proof = takeover.run_takeover(host, planned, store.say, predict)
    except AdoptError as error:
        print(f"kvmha: {name}: {error}", file=sys.stderr)
        return FAILED
    if args.json:
        print(json.dumps({**adopt.as_json(proof), "guest": name, "result": "changed"}))
        return 0
    where = "the cluster" if planned.stored is not None else planned.swap.new_params["config"]
    print(f"{name}: its definition is now in {where}")
    for _before, run in proof.runs:
        print(f"{name}: {run if not run.is_known else f'the same {run}'}")
    return 0


def _read_source(text: str, host: Host, root: Element, resource: Resource | None) -> tuple[str, KeptDomain | None]:
    """Return the definition in a file or of a domain of this node, and the domain that libvirt is to give up.

    For a guest that the cluster has already it is the cluster's own definition.
    """
    if "/" in text or text.endswith(".xml") or host.exists(text):
        return definition.read_file(host, text), None
    text = text if resource is None else overview.domain_name(resource)
    known = change.read_definitions(root).get(text)
    if known is None:
        domain = definition.read_domain(host, text)
        return domain.xml, domain
    # An earlier run may have ended before libvirt gave its definition up.
    rest = definition.domains_at(host).kept_domain(text)
    is_left = rest is not None and rest.is_persistent and definition.is_same(host, rest.xml, known)
    return graphics_passwords.put_back(known.xml, known.passwords), rest if is_left else None


def _find_processes(host: Host, domain: KeptDomain | None) -> list[int]:
    """Return the QEMU processes of a domain of this node."""
    return [] if domain is None else qemu_process.find_processes(host, domain.identity)


def _report(args: argparse.Namespace, store: GuestStore, planned: GuestChange, result: str) -> int:
    """Wait until the cluster is idle, and tell where the guest runs, or why it does not."""
    name = planned.name
    node, reason = store.wait_for_start(name)
    if args.json:
        notes = list(planned.notes) if result == "added" else []
        print(json.dumps({"guest": name, "result": result, "node": node, "completed": notes, "error": reason}))
    elif not reason:
        print(f"{name}: {f'{result}, ' if result == 'unchanged' else ''}{f'running on {node}' if node else 'stopped'}")
    if reason:
        print(f"kvmha: {name}: not running: {reason}", file=sys.stderr)
    return FAILED if reason else 0
