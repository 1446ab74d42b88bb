"""The first boot of a new guest: here and outside the cluster, with an ISO image that its later boots do not need.

It is over when the guest powers itself off. cloud-init does that after everything else, once it has switched itself off
for later boots; an installer's end is its first restart. If this process ends before, libvirt destroys the guest.
"""

from __future__ import annotations

import email.mime.multipart
import email.mime.text
import hashlib
import re
from collections.abc import Callable, Iterator, Mapping

import yaml

from kvmha.actions.admission.definition import check_encoding
from kvmha.actions.admission.libvirt_access import LIBVIRT_URI
from kvmha.cluster.description.yaml_reader import MERGE
from kvmha.errors import UserError, cannot_read
from kvmha.host import CommandError, Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.remedy import about, advise
from kvmha.store.files import SEEDS
from kvmha.tools.guest_images import xorriso
from kvmha.tools.libvirt import Libvirt, LibvirtUnreachable, domain_log
from kvmha.tools.linux import capacity
from kvmha.tools.qemu import qemu_memory, qemu_process

POLL_S = 2.0

REPORT_S = 60.0

USUAL_S = 180.0
"""After that long, a first boot for cloud-init is late under KVM."""

CAUSES = (
    "the image has no cloud-init, or does not read the seed; it needs the other firmware; it waits for DHCP; "
    "user-data install packages; or this node has no KVM"
)

DESTROY_TIMEOUT_S = 60.0

KINDS = ("#cloud-config", "#!", "## template: jinja", "#include", "#cloud-boothook", "#part-handler")
"""How files begin that cloud-init reads, after white space and in small letters; it ignores any other."""

MAC = re.compile(r"\d\d(:\d\d){5}")
INTEGER = "tag:yaml.org,2002:int"

LAST_STEP = """\
#cloud-config
power_state:
  mode: poweroff
  condition: [touch, /etc/cloud/cloud-init.disabled]
"""
"""cloud-init runs this after all other modules, and the condition just before the guest powers off."""


class FirstBootError(CommandError):
    """The guest did not finish its first boot."""

    def __init__(self, message: str) -> None:
        super().__init__(("the guest",), message)


def refuse_no_memory(host: Host, name: str, mib: int) -> None:
    """Raise UserError if this node lacks the memory for a first boot."""
    free_kib = capacity.available_kib()
    if free_kib is not None and free_kib < mib * 1024:
        # A guest that was started only to prove its backup ends when another one starts.
        free_kib += sum(qemu_memory.resident_kib(host, pid) for pid in qemu_process.find_guests_and_proofs(host)[1])
    if free_kib is not None and free_kib < mib * 1024:
        numbers = f"{free_kib // 1024} MiB of memory free on {host.name()}, and its first boot needs {mib}"
        raise UserError(about(name, f"{numbers} (run the command on another node)"))


def read_user_data(host: Host, path: str) -> str:
    """Return the text of a file for cloud-init. Raises UserError for one that cloud-init would ignore."""
    text = _read_text(host, path)
    start = text.lstrip().lower()
    if not start.startswith(KINDS) and not _is_archive(text):
        first = text.lstrip().split("\n", 1)[0][:60]
        raise UserError(f'{path}:1: cloud-init ignores a file that begins with "{first}" (expected #cloud-config)')
    if re.match(r"#cloud-config(?!-)", start) and not isinstance(_parse_yaml(path, text), yaml.MappingNode):
        raise UserError(about(path, "no settings in it (expected fields of cloud-init, such as ssh_authorized_keys)"))
    return text


def _is_archive(text: str) -> bool:
    """Tell whether cloud-init takes a text for a MIME message (convert_string in its user_data.py)."""
    return "mime-version:" in text[:4096].lower() and email.message_from_string(text).is_multipart()


def list_settings(user_data: str) -> set[str]:
    """Return the names of the settings in a file for cloud-init, or in the parts of an archive."""
    if _is_archive(user_data):
        parts = (part.get_payload(decode=True) for part in email.message_from_string(user_data).walk())
        texts = (part.decode(errors="replace") for part in parts if isinstance(part, bytes))
        return {name for text in texts for name in _list_names(text)}
    return _list_names(user_data)


def _list_names(text: str) -> set[str]:
    try:
        root = yaml.compose(text, Loader=yaml.SafeLoader)
    except (yaml.YAMLError, RecursionError):
        # A template is YAML only in the guest.
        return set(re.findall(r"""^["']?(\w+)["']? *:""", text, re.MULTILINE))
    return {str(key.value) for key, _value in root.value} if isinstance(root, yaml.MappingNode) else set()


def read_network_config(host: Host, path: str) -> str:
    """Return a network configuration in its own words, as every cloud-init reads it. Raises UserError."""
    text = _read_text(host, path)
    root = _parse_yaml(path, text)
    config = _find_field(root, "network") or root
    version = _find_field(config, "version")
    if config is None or version is None or version.value not in ("1", "2"):
        raise UserError(
            about(path, "no network configuration (expected version: 2 and ethernets:, as netplan has them)")
        )
    # YAML would make a number of a MAC address that has only digits, and cloud-init wants a number for the version.
    edits = [(node, f'"{node.value}"') for node in _scalars(config) if not node.style and MAC.fullmatch(node.value)]
    edits = [(node, new) for node, new in edits if node.tag == INTEGER] + (
        [(version, version.value)] if version.style else []
    )
    # netplan's own files have all below the key network, which cloud-init before 22.3 does not know.
    start, end = (0, len(text)) if config is root else (config.start_mark.index, config.end_mark.index)
    parts = ["" if config is root else " " * config.start_mark.column]
    for node, new in sorted(edits, key=lambda edit: edit[0].start_mark.index):
        parts += [text[start : node.start_mark.index], new]
        start = node.end_mark.index
    return "".join((*parts, text[start:end]))


def _find_field(group: yaml.Node | None, name: str) -> yaml.Node | None:
    pairs = group.value if isinstance(group, yaml.MappingNode) else ()
    return next((value for key, value in pairs if key.value == name), None)


def _scalars(root: yaml.Node | None) -> Iterator[yaml.ScalarNode]:
    """Yield each single value of a document once, however often aliases repeat it."""
    waiting = [root]
    seen = set()
    while waiting:
        node = waiting.pop()
        if isinstance(node, tuple):
            waiting += node
        elif id(node) not in seen:
            seen.add(id(node))
            if isinstance(node, yaml.ScalarNode):
                yield node
            elif node is not None:
                waiting += node.value


def _read_text(host: Host, path: str) -> str:
    try:
        text = host.read_user_text(path)
    except OSError as error:
        raise cannot_read(path, error) from None
    check_encoding(text, path)
    return text


def _parse_yaml(path: str, text: str) -> yaml.Node | None:
    """Return the nodes of a document. Raises UserError for one that cloud-init could not read."""
    try:
        root = yaml.compose(text, Loader=yaml.SafeLoader)
        for node in (node for node in _scalars(root) if node.tag != MERGE):
            try:
                yaml.SafeLoader("").construct_object(node)
            except ValueError as error:
                raise UserError(
                    f"{path}:{node.start_mark.line + 1}: {node.value}: {error} (expected a valid date)"
                ) from None
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise UserError(f"{path}:{line}: {error.problem} (expected YAML)") from None
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise UserError(f"{path}:{line}: control character (expected YAML)") from None
    except RecursionError:
        raise UserError(about(path, "nested too deeply (expected YAML)")) from None
    return root


def combine_user_data(*texts: str) -> str:
    """Return the data for cloud-init that make the first boot end."""
    # Not at random: the same files give the same seed, by which a command is known as a repetition.
    parts = email.mime.multipart.MIMEMultipart(boundary=hashlib.sha256(repr(texts).encode()).hexdigest())
    for part in (*texts, LAST_STEP):
        is_archive = _is_archive(part)
        parts.attach(
            email.message_from_string(part) if is_archive else email.mime.text.MIMEText(part, "plain", "utf-8")
        )
    return parts.as_string()


def make_seed(host: Host, identity: GuestIdentity, seed: Mapping[str, str]) -> str:
    """Make the ISO image that cloud-init reads, and return its path. Raises CommandError."""
    path = f"{SEEDS.path}/{identity.name}.iso"
    files = {**seed, "meta-data": yaml.safe_dump({"instance-id": identity.uuid, "local-hostname": identity.name})}
    paths = {name: f"{SEEDS.path}/{identity.name}.{name}" for name in files}
    try:
        for name, text in files.items():
            host.write(paths[name], text, mode=0o600)
        # xorriso keeps the mode of a file that is there.
        host.write(path, "", mode=0o600)
        host.run(*xorriso.make_argv(path, "cidata", paths), timeout=60.0)
    except BaseException:
        host.remove(path)
        raise
    finally:
        for name in files:
            host.remove(paths[name])
    return path


def run(
    host: Host,
    identity: GuestIdentity,
    xml: str,
    report: Callable[[str], None],
    *,
    timeout: float,
    is_installer: bool = False,
) -> None:
    """Start a guest, and wait until it has powered itself off. Raises FirstBootError, CommandError."""
    name = identity.name
    console = advise(f"kvmha guest console {name} --vnc", place="on this node")
    awaited = "the end of its installation" if is_installer else "cloud-init to power it off"
    begun = host.now()
    deadline = begun + timeout
    # One connection keeps the guest alive, and is asked nothing: a question that takes too long costs a connection.
    owner, libvirt = (Libvirt(host, LIBVIRT_URI, lambda: max(deadline - host.now(), 1.0)) for _ in range(2))
    try:
        owner.create(xml, ends_with_connection=True)
        report(f"{name}: first boot; " + ("install it now: " if is_installer else "watch it with ") + console)
        reported_s = 0.0
        for _ in host.poll(deadline - host.now(), POLL_S):
            if not _is_running(libvirt, identity):
                break
            waited_s = host.now() - begun
            if waited_s // REPORT_S > reported_s // REPORT_S:
                report(f"{name}: waiting for {awaited}: {waited_s // 60:.0f} of {timeout / 60:g} min")
                if reported_s < USUAL_S <= waited_s and not is_installer:
                    report(f"{name}: that takes longer than usual; its console shows why (usual causes: {CAUSES})")
                reported_s = waited_s
        else:
            raise FirstBootError(f"did not power itself off within {timeout / 60:g} minutes")
    except BaseException:
        ending = Libvirt(host, LIBVIRT_URI, lambda: DESTROY_TIMEOUT_S)
        ending.destroy(identity, timeout=DESTROY_TIMEOUT_S)
        raise
    try:
        reason = domain_log.parse_end_reason(host.read(domain_log.log_path(identity.name)))
    except OSError:
        reason = ""
    if reason != "shutdown":
        raise FirstBootError(f"did not power itself off: {reason or 'the reason is not known'}")


def _is_running(libvirt: Libvirt, identity: GuestIdentity) -> bool:
    try:
        domain = libvirt.domain(identity)
    except LibvirtUnreachable:
        return True
    return domain is not None and domain.is_active
