"""kvmha guest set, edit, take, log and undo: change the definition that the cluster keeps of a guest."""

from __future__ import annotations

import difflib
import itertools
import json
import os
import shlex
import sys
import time

from kvmha.cli.guest_store import GuestStore, open_history
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.fields.resources import GUEST
from kvmha.errors import UserError
from kvmha.guests import change, definition, old_configurations, overview, remove, safety
from kvmha.guests.machine_fields import check_memory
from kvmha.record import plain
from kvmha.tools import cib, guest_definitions, virt_xml
from kvmha.tools.cib import own_properties
from kvmha.tools.domain import differences, graphics_passwords
from kvmha.tools.domain import text as domain_text

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Mapping, Sequence
    from typing import Any as Element

    from kvmha.guests.change import Author
    from kvmha.host import Host
    from kvmha.tools.guest_definitions import StoredDefinition
    from kvmha.tools.libvirt.definitions import KeptDomain

SIZES = {"memory": domain_text.set_memory, "vcpu": domain_text.set_vcpus}
"""Fields of a guest that are in its definition."""

MOST_LINES = 12
"""More lines than these differ once libvirt has written a definition anew."""

EDITORS = ("sensible-editor", "vi")


def store_definition(
    args: argparse.Namespace, host: Host, root: Element, xml: str, author: Author, *, source: str,
    assignments: Sequence[str] = (), objections: Sequence[str] = (),
) -> int:  # fmt: skip
    """Give a guest this definition, and tell from when on it holds. Raises UserError if nothing was changed."""
    name = args.guest
    store = GuestStore(args, host, root)
    planned = change.plan_update(
        host, root, store.described, name, xml, source=source, author=author, assignments=assignments
    )
    is_changed = store.apply(planned, command=f"guest {args.verb}", objections=objections)
    _node, reason = store.wait_for_start(name) if is_changed else ("", "")
    guests = overview.list_guests(host, store.query(), safety.query_status(host))
    guest = next(each for each in guests if each.name == name)
    if args.json:
        print(json.dumps({**plain(guest), "result": "changed" if is_changed else "unchanged", "error": reason}))
    else:
        print(f"{name}: {f'changed, revision {guest.revision}' if is_changed else 'unchanged'}")
        for waiting in guest.waiting:
            print(f"{name}: {waiting} (pcs resource restart {name})")
    if reason:
        print(f"kvmha: {name}: not running: {reason}", file=sys.stderr)
    return 1 if reason else 0


def set_values(args: argparse.Namespace, host: Host, root: Element, author: Author) -> int:
    """Change sizes, fields, and what virt-xml can change."""
    start = next((number for number, text in enumerate(args.changes) if text.startswith("-")), len(args.changes))
    assignments, options = args.changes[:start], args.changes[start:]
    if not args.changes:
        raise UserError(f"{args.guest}: nothing to set (expected memory=4096, vcpu=4, or -- and options of virt-xml)")
    fields = []
    xml = _read_text(root, args.guest)
    for assignment in assignments:
        field, _, value = assignment.partition("=")
        if field not in SIZES:
            fields.append(assignment)
            continue
        expected = next(known for known in GUEST if known.name == field)
        try:
            size = expected.parse(value)
        except ValueError:
            problem = f'{args.guest}: {field}: not valid: "{value}" (expected {expected.expects})'
            raise UserError(problem) from None
        try:
            xml = SIZES[field](xml, check_memory(args.guest, size) if field == "memory" else size)
        except domain_text.SizeError as error:
            raise UserError(f"{args.guest}: {field}: {error} (change it with kvmha guest edit {args.guest})") from None
    if options:
        foreign = [option for option in options if option.partition("=")[0] in virt_xml.DOMAIN_OPTIONS]
        if foreign or not options[0].startswith("--"):
            raise UserError(
                f"{(foreign or options)[0]}: not possible here (expected options that change the definition)"
            )
        xml = virt_xml.change(host, xml, options)
    return store_definition(args, host, root, xml, author, source=args.guest, assignments=fields)


def _read_text(root: Element, name: str) -> str:
    """Return a guest's definition with its passwords, as virsh edit shows it."""
    kept = change.read_kept_definition(root, name)
    return graphics_passwords.put_back(kept.xml, kept.passwords)


def edit_definition(args: argparse.Namespace, host: Host, root: Element, author: Author) -> int:
    """Have a person edit the definition; the text is kept in a file if it cannot be stored."""
    if args.file:
        return store_definition(args, host, root, definition.read_file(host, args.file), author, source=args.file)
    before = _read_text(root, args.guest)
    # A text that could not be stored is there until somebody removes it.
    paths = (f"{remove.FOLDER}/{args.guest}.mine{number}.xml" for number in itertools.chain([""], itertools.count(2)))
    path = next(path for path in paths if not host.exists(path))
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or next(filter(host.which, EDITORS), EDITORS[-1])
    command = _split_command(editor)
    host.write(path, before, mode=0o600)
    code = host.run_interactive(*command, path)
    if code != 0:
        raise UserError(f"{editor}: exited with {code} (nothing was changed; your text is in {path})")
    text = definition.read_file(host, path)
    if text != before:
        try:
            code = store_definition(args, host, root, text, author, source=args.guest)
        except Exception as error:
            problem = f"your text is in {path} (kvmha guest edit {args.guest} {path} stores it)"
            if isinstance(error, UserError):
                raise UserError(f"{error}\n{problem}") from None
            print(f"kvmha: {problem}", file=sys.stderr)
            raise
    else:
        print(f"{args.guest}: unchanged")
    host.remove(path)
    return code


def _split_command(text: str) -> list[str]:
    """Return the words of a command as a shell splits them. Raises UserError."""
    try:
        return shlex.split(text)
    except ValueError as error:
        raise UserError(f"{text}: not a command: {error} (set EDITOR to one, such as 'code --wait')") from None


def take_definition(args: argparse.Namespace, host: Host, root: Element, author: Author) -> int:
    """Make what libvirt has the cluster's definition: what virsh edit left, or else what the guest runs with.

    The node where it runs comes first: on others an old domain may be left.
    """
    kept, params = change.read_kept_definition(root, args.guest), change.find_guest(root, args.guest).params
    status = safety.query_status(host)
    seen = status.resource(args.guest)
    nodes = dict.fromkeys((*(seen.nodes if seen is not None else ()), safety.own_node(host, status)))
    domains = [(node, domain) for node in nodes if (domain := _find_domain(host, params, node)) is not None]
    if not domains:
        raise UserError(f"{args.guest}: libvirt has no domain of it on {', '.join(nodes)}")
    node, domain = next((each for each in domains if each[1].is_persistent), domains[0])
    source = f"libvirt on {node}"
    lines = differences.describe_differences(kept.xml, domain.xml)
    if not domain.is_persistent and not lines:
        # libvirt's own text of a definition is longer, and says the same.
        return store_definition(args, host, root, _read_text(root, args.guest), author, source=source)
    for line in () if args.json else lines:
        print(f"    {line}")
    earlier = [each.xml for each in _revisions(host, root, args.guest)[1:]] if kept.revision > 1 else []
    remedy = "make your change with kvmha guest edit instead"
    objections = [
        f"{args.guest}: {part}: a change waits for its next start, and would be dropped ({remedy})"
        for part in differences.find_dropped(kept.xml, earlier, domain.xml)
    ]
    objections += [definition.snapshots_error(domain, node)] if domain.is_persistent and domain.snapshots else []
    if args.dry_run:
        for objection in objections:
            print(objection, file=sys.stderr)
        return 0
    code = store_definition(args, host, root, domain.xml, author, source=source, objections=objections)
    rest = definition.release_domain(host, domain, definition.node_uri(host, params, node))
    if rest:
        print(f"{args.guest}: {source} keeps its own definition: {rest}", file=sys.stderr)
    return code


def _find_domain(host: Host, params: Mapping[str, str], node: str) -> KeptDomain | None:
    return definition.domains_at(host, definition.node_uri(host, params, node)).kept_domain(params["domain"])


def print_log(args: argparse.Namespace, host: Host, root: Element, _author: Author) -> int:
    """List the definitions that are known of a guest."""
    revisions = _revisions(host, root, args.guest)
    if args.json:
        print(json.dumps({"revisions": plain([each.replace(passwords={}) for each in revisions])}))
        return 0
    for number, kept in enumerate(revisions):
        at = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(kept.changed_at))
        print(f"revision {kept.revision}: {at} by {kept.changed_by} on {kept.changed_on}")
        for line in _changed_lines(revisions[number + 1].xml, kept.xml) if number + 1 < len(revisions) else ():
            print(f"    {line}")
    return 0


def _changed_lines(old: str, new: str) -> list[str]:
    """Return the lines that differ, with - for the old ones and + for the new ones; of many, what they change."""
    diff = difflib.unified_diff(old.splitlines(), new.splitlines(), lineterm="", n=0)
    lines = [line for line in list(diff)[2:] if not line.startswith("@@")]
    if len(lines) <= MOST_LINES:
        return lines
    return differences.describe_differences(old, new) or ["the same in other words"]


def _revisions(host: Host, root: Element, guest: str) -> tuple[StoredDefinition, ...]:
    """Return the definitions of a guest, the newest first; also of one that was removed."""
    resource = cib.parse(cib.format_tree(root)).resource(guest)
    domain = guest if resource is None else overview.domain_name(resource)
    kept = change.read_definitions(root).get(domain)
    revisions = open_history(host, root, safety.query_status(host), guest).revisions(domain, kept)
    if not revisions:
        change.read_kept_definition(root, guest)
    return revisions


def undo_change(args: argparse.Namespace, host: Host, root: Element, author: Author) -> int:
    """Give a guest an earlier definition again, or all guests the last readable ones."""
    if bool(args.guest) == args.all:
        raise UserError("no guest given, or a guest and --all (name the guest, or give --all)")
    if args.all:
        return _restore_all(args, host, root)
    current = change.read_kept_definition(root, args.guest)
    revisions = _revisions(host, root, args.guest)
    followed = [each.replace(xml=old_configurations.follow_disks(revisions, each)) for each in revisions]
    others = [each for each in followed if each.xml != current.xml]
    if args.revision is not None:
        others = [each for each in others if each.revision == args.revision]
    if not others:
        which = "earlier definition" if args.revision is None else f"revision {args.revision}"
        raise UserError(f"{args.guest}: no {which} on any node (kvmha guest log lists them)")
    xml = graphics_passwords.put_back(others[0].xml, others[0].passwords)
    return store_definition(args, host, root, xml, author, source=f"revision {others[0].revision}")


def _restore_all(args: argparse.Namespace, host: Host, root: Element) -> int:
    """Take back the definitions that guests need and the cluster has no more, and start the guests that are down."""
    store, stored = GuestStore(args, host, root), _readable_definitions(root)
    guests = {
        guest.id: overview.domain_name(guest)
        for guest in cib.parse(cib.format_tree(root)).primitives()
        if guest.agent in GUEST_AGENTS and guest.params.get("definition") and overview.domain_name(guest) not in stored
    }
    if not guests:
        raise UserError("the guests' definitions can be read (kvmha guest undo GUEST goes back for one guest)")
    known = {
        name: kept
        for old in reversed(store.history(next(iter(guests))).configurations())
        for name, kept in old.definitions.items()
    }
    restored = {domain: known[domain] for domain in guests.values() if domain in known}
    if not restored:
        raise UserError("no node has readable definitions")

    def edit(new: Element) -> None:
        definitions = guest_definitions.to_properties({**restored, **_readable_definitions(new)})
        own_properties.write(new, guest_definitions.PROPERTY, definitions)

    cib.apply_edit(host, edit)
    errors = {name: "no earlier definition on any node" for name, domain in guests.items() if domain not in restored}
    for name in sorted(guests.keys() - errors.keys()):
        seen = store.status.resource(name)
        reason = "" if seen is not None and seen.nodes else store.wait_for_start(name)[1]
        errors |= {name: f"not running: {reason}"} if reason else {}
    if args.json:
        print(json.dumps({"guests": sorted(restored), "errors": errors}))
    else:
        print(f"taken back: {', '.join(sorted(restored))}")
    for name, error in errors.items():
        print(f"kvmha: {name}: {error}", file=sys.stderr)
    return 1 if errors else 0


def _readable_definitions(root: Element) -> dict[str, StoredDefinition]:
    """Return the definitions that the cluster keeps; none if they are damaged."""
    try:
        return change.read_definitions(root)
    except UserError:
        return {}
