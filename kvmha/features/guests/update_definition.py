"""Change the definition that the cluster keeps of a guest: by values, by a file, or in an editor."""

from __future__ import annotations

import itertools
import os
import shlex
from collections.abc import Mapping, Sequence

from kvmha.actions.admission import definition
from kvmha.actions.command_frame.frame import SAME_COMMAND, Operation
from kvmha.actions.guest_config import change, guest_limits, guest_processor
from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore, claim_guests
from kvmha.actions.guest_config.machine_fields import OF_LOGIN, join_units, parse_memory, parse_vcpus
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UNCHANGED, UserError
from kvmha.features.guests import new_login, overview, resize
from kvmha.features.guests.overview import GuestOverview
from kvmha.host import Host
from kvmha.policy.cluster.claims import CONTROL
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.files import GUEST_FILES
from kvmha.tools.domain import addresses, boot_order, differences, editor, rate_limits, sizes
from kvmha.tools.guest_images import virt_xml

SIZES = {"memory": (parse_memory, sizes.set_memory), "vcpu": (parse_vcpus, sizes.set_vcpus)}
"""Fields of a guest that are in its definition: how each is read, and how it is written there."""

BOOT = "boot"

# A password among the arguments is refused there.
LOGIN = (*OF_LOGIN, "password")

EDITORS = ("sensible-editor", "vi")


class Update(Record):
    """A guest after a change; in a dry run, the guest as it is."""

    guest: GuestOverview
    is_changed: bool
    error: str = ""
    """Why it does not run although it should."""


def store_definition(
    operation: Operation,
    store: GuestStore,
    name: str,
    xml: str,
    *,
    source: str,
    assignments: Sequence[str] = (),
    objections: Sequence[str] = (),
    limits: Mapping[str, int] = {},
) -> Update:
    """Give a claimed guest this definition; messages call it ``source``. Raises UserError, CommandError.

    The running guest gets these ``limits`` of it at once.
    """
    reason = ""
    planned = store.plan_update(name, xml, source=source, fields=assignments)
    is_changed = store.check(planned, objections=objections)
    if is_changed:
        store.report_definition(planned)
    with guest_limits.limit_running(operation, store, name, limits) as is_limited:
        is_written = is_changed and operation.proceed(by_transaction=True)
        if is_written:
            store.write(planned)
    if is_written:
        undo = advise(f"kvmha guest undo {name}", "restores the earlier definition")
        operation.remedy = "the change is stored; " + undo
        _node, reason = store.wait_for_start(name)
        operation.end(bool(reason))
    elif is_changed:
        _report_changes(planned, store.options)
    return _query_update(store.host, name, is_changed=is_changed or is_limited).replace(error=reason)


def _report_changes(planned: GuestChange, options: ChangeOptions) -> None:
    """Report what would differ in the definition and in the fields."""
    assert planned.previous is not None
    lines = differences.describe_differences(planned.previous.xml, planned.stored.xml)
    for line in (*lines, *(f"{place}: {value}" for place, value in planned.fields.items())):
        options.report(f"    {line}")


def _query_update(host: Host, name: str, *, is_changed: bool) -> Update:
    return Update(guest=overview.query_guest(LiveCluster(host), name), is_changed=is_changed)


def set_values(host: Host, name: str, changes: Sequence[str], options: ChangeOptions) -> Update:
    """Change sizes, limits, processor, machine type, boot order, login, fields, and what virt-xml can change."""
    start = next((number for number, text in enumerate(changes) if text.startswith("-")), len(changes))
    assignments = changes[:start]
    virt_options = changes[start:]
    if not changes:
        raise UserError(about(name, "nothing to set (expected memory=4G, vcpu=4, or -- and options of virt-xml)"))
    pairs = [(assignment, *assignment.partition("=")[::2]) for assignment in join_units(assignments)]
    if any(field in LOGIN for _assignment, field, _value in pairs):
        others = [field for _assignment, field, _value in pairs if field not in LOGIN] + list(virt_options[:1])
        if others:
            raise UserError(about(name, f"{others[0]}: cannot be set with a login or an address (run two commands)"))
        new_login.set_login(host, name, assignments, options)
        return _query_update(host, name, is_changed=True)
    values = {field: value for _assignment, field, value in pairs if field in SIZES}
    processor = {field: value for _assignment, field, value in pairs if field in guest_processor.FIELDS}
    of_limits = {field for _text, field, _value in pairs if field.partition(".")[0] == guest_limits.FIELD}
    fields = [text for text, field, _value in pairs if field not in (*SIZES, *processor, *of_limits, BOOT)]
    foreign = [option for option in virt_options if option.partition("=")[0] in virt_xml.DOMAIN_OPTIONS]
    if foreign or (virt_options and not virt_options[0].startswith("--")):
        raise UserError(
            about((foreign or virt_options)[0], "cannot be used here (expected options that change the definition)")
        )
    # Values may be passwords.
    details = " ".join((*(field for _assignment, field, _value in pairs), *virt_options[:1])).partition("=")[0]
    with claim_guests(host, options, name, kind=CONTROL, details=details) as (operation, store):
        xml = set_sizes(name, change.read_kept_text(store.live.document, name), values)
        xml = guest_processor.set_values(store, name, xml, processor, fields)
        xml = virt_xml.change(host, xml, virt_options) if virt_options else xml
        for order in (value for _assignment, field, value in pairs if field == BOOT):
            xml = _set_boot_order(name, xml, order)
        limits = guest_limits.parse_arguments(name, xml, (text for text, field, _value in pairs if field in of_limits))
        xml = rate_limits.with_limits(xml, limits)
        update = store_definition(operation, store, name, xml, source=name, assignments=fields, limits=limits)
        described = store.described.guests if store.described and of_limits else ()
        if any(guest.name == name and guest.limits is not None for guest in described):
            options.report(f"{name}: put this into its entry of your cluster.yaml: limits: {change.format_limits(xml)}")
        if not values or not update.guest.node:
            return update
        operation.remedy = SAME_COMMAND
        live = store.live
        if operation.proceed():
            # What the cluster counts now: it may have been changed since.
            live = LiveCluster(host)
            xml = change.read_kept_text(live.document, name)
        params = change.find_guest(live.records, name).params
        if not resize.grow_running(host, name, params, update.guest.node, xml, values, options):
            return update
        return _query_update(host, name, is_changed=True).replace(error=update.error)


def set_sizes(name: str, xml: str, values: Mapping[str, str]) -> str:
    """Return a definition with the memory and vcpu that are among these values. Raises UserError."""
    for field, (parse, write) in SIZES.items():
        try:
            xml = write(xml, parse(name, values[field])) if field in values else xml
        except sizes.SizeError as error:
            raise UserError(
                about(name, f"{field}: {error}"), "change it with " + advise(f"kvmha guest edit {name}")
            ) from None
    return xml


def _set_boot_order(name: str, xml: str, text: str) -> str:
    """Return a definition with a boot order such as sda,vda. Raises UserError."""
    names = [word.strip().lower() for word in text.split(",")]
    known = boot_order.list_bootable(xml)
    if not {*names} <= {*known} or len({*names}) < len(names):
        expected = f"some of {', '.join(known)}, with commas, each once" if known else "a guest with a disk"
        raise UserError(about(name, f'{BOOT}: not valid: "{text}" (expected {expected})'))
    return boot_order.with_order(xml, names)


def store_file(host: Host, name: str, path: str, options: ChangeOptions) -> Update:
    """Give a guest the definition in a file. Raises UserError, CommandError."""
    with claim_guests(host, options, name, kind=CONTROL, details=path) as (operation, store):
        return store_definition(operation, store, name, definition.read_file(host, path), source=path)


def edit_definition(host: Host, name: str, options: ChangeOptions) -> Update:
    """Have a person edit the definition, without a claim; the text is kept in a file if it cannot be stored."""
    live = LiveCluster(host).require().document
    kept = change.read_kept_definition(live, name)
    before = change.read_kept_text(live, name)
    if options.is_dry_run:
        remedy = f"run kvmha guest show {name} --xml > FILE, edit FILE, then repeat this command with FILE"
        raise UserError(f"--dry-run: needs FILE, since the editor's text would be lost ({remedy})")
    # A text that could not be stored is there until somebody removes it.
    paths = (f"{GUEST_FILES.path}/{name}.mine{number}.xml" for number in itertools.chain([""], itertools.count(2)))
    path = next(path for path in paths if not host.exists(path))
    program = os.environ.get("VISUAL") or os.environ.get("EDITOR") or next(filter(host.which, EDITORS), EDITORS[-1])
    command = _split_command(program)
    host.write(path, before, mode=0o600)
    code = host.run_interactive(*command, path)
    if code != 0:
        raise UserError(about(program, f"exited with {code}"), UNCHANGED, f"your text is in {path}")
    text = definition.read_file(host, path)
    if text == before:
        host.remove(path)
        return _query_update(host, name, is_changed=False)
    problem = with_remedy(f"your text is in {path}", advise(("kvmha", "guest", "edit", name, path), "stores it"))
    try:
        with claim_guests(host, options, name, kind=CONTROL) as (operation, store):
            now = change.read_definitions(store.live.root).get(definition.parse(before, name).name)
            # Addresses that were added meanwhile are no change, and the text inherits them.
            is_same = now is not None and editor.is_same(now.xml, addresses.inherit(kept.xml, now.xml))
            if now is None or now.replace(xml=kept.xml) != kept or not is_same:
                raise change.ChangedMeanwhile(name, now)
            update = store_definition(operation, store, name, text, source=name)
    except UserError as error:
        raise UserError(f"{error}\n" + problem) from None
    except Exception:
        options.warn("kvmha: " + problem)
        raise
    host.remove(path)
    return update


def _split_command(text: str) -> list[str]:
    """Return the words of a command as a shell splits them. Raises UserError."""
    try:
        return shlex.split(text)
    except ValueError as error:
        raise UserError(about(text, f"not a command: {error} (set EDITOR to one, such as 'code --wait')")) from None
