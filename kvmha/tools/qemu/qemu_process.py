"""Guests as the kernel and libvirt's status files show them: an answer that needs no daemon."""

from __future__ import annotations

from kvmha.host import UNREADABLE, CommandTimeout, Host, Process, read_or_empty
from kvmha.policy.guests.guest import GUEST_MARK, NO_ROOM_MARK, SHUTDOWN_MARK, GuestIdentity, GuestState

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


STATUS_FOLDER = "/run/libvirt/qemu"
"""Where libvirt's QEMU driver keeps the status of active domains, monolithic and modular daemons alike."""

DEFINITIONS_FOLDER = "/etc/libvirt/qemu"
"""Where it keeps the definitions of persistent domains (src/qemu/qemu_conf.c)."""

STUCK_MARKS = "/run/kvmha/stuck-qemu"
"""An empty file for each domain whose QEMU has not shown its arguments, until its monitor finds that it does."""

NOT_QEMU = frozenset(
    (
        "sh",
        "dash",
        "bash",
        "zsh",
        "ksh",
        "mksh",
        "fish",
        "busybox",
        "python",
        "perl",
        "ruby",
        "env",
        "nice",
        "nohup",
        "timeout",
        "xargs",
        "watch",
        "sudo",
        "su",
        "runuser",
        "ssh",
        "sshd",
        "screen",
        "tmux",
        "strace",
        "ltrace",
        "gdb",
        "grep",
        "pgrep",
        "pkill",
        "ps",
        "rg",
        "sed",
        "awk",
        "gawk",
        "mawk",
        "find",
        "cat",
        "tail",
        "less",
        "more",
        "tee",
        "vi",
        "vim.basic",
        "vim.tiny",
        "vim",
        "nano",
        "emacs",
        "virsh",
        "logger",
        "echo",
        "printf",
        "sleep",
    )
)
"""Programs, without the digits of their version, that may be given a guest's arguments and are not its QEMU."""

EMULATORS = ("qemu-system", "qemu-kvm", "kvm")
"""How the distributions' names of QEMU begin."""

WAITS = ("futex", "pipe", "fifo", "partner", "unix_", "sk_wait", "wait_woken", "request_wait", "lock_inode")
"""Parts of the names of kernel functions in which a thread waits for one thing. A main loop at rest waits in poll."""

HEAD_BYTES = 4096
"""Bytes. The element that we read is the first of the file, below a comment of a few lines."""


def parse_status(text: str) -> GuestState | None:
    """Read ``<domstatus state='running' reason='booted' pid='734'>`` from the head of a status file.

    None for a text that does not carry that element: a file of another kind, or one that is not whole.
    """
    start = text.find("<domstatus ")
    end = text.find(">", start)
    if start < 0 or end < 0:
        return None
    element = text[start:end]
    state: Any = _attribute(element, "state")
    reason: Any = _attribute(element, "reason")
    pid = _attribute(element, "pid")
    if not state or not pid.isdigit():
        return None
    return GuestState(state=state, reason=reason, pid=int(pid))


def parse_cmdline(arguments: tuple[str, ...]) -> GuestIdentity | None:
    """Return whose QEMU process this is, from the arguments that libvirt gave it; None for any other process."""
    name = uuid = ""
    for option, value in zip(arguments, arguments[1:]):
        if option == "-uuid":
            uuid = value.lower()
        elif option == "-name":
            name = _guest_name(value)
    return GuestIdentity(name=name, uuid=uuid) if name and uuid else None


def mac_addresses(arguments: tuple[str, ...]) -> tuple[str, ...]:
    """Return the MAC addresses of a QEMU's network cards: ``"mac":"..."`` or ``mac=...`` in what follows -device."""
    addresses = []
    for option, value in zip(arguments, arguments[1:]):
        if option != "-device":
            continue
        for mark in ('"mac":"', "mac="):
            start = value.find(mark)
            if start >= 0:
                addresses.append(value[start + len(mark) :][:17].lower())
    return tuple(addresses)


def is_same_guest(wanted: GuestIdentity, other: GuestIdentity) -> bool:
    """Tell whether two identities are one guest: by UUID, or by the exact name where a UUID is not known."""
    if wanted.uuid and other.uuid:
        return wanted.uuid == other.uuid
    return wanted.name == other.name


def read_status(host: Host, guest: GuestIdentity) -> GuestState | None:
    """Return the state that libvirt wrote down for a guest, if the process that it names is really this guest's.

    None means that this way of looking shows nothing, not that the guest is absent.
    """
    # The file is named after the guest; of one that is known by its UUID alone, the process tells the name.
    name = guest.name or complete_identity(host, guest).name
    if not name:
        return None
    status = _read_noted_state(host, name)
    if status is None or not status.pid:
        return None
    # What libvirt noted is QEMU, whatever it is called. One that is ending has lost its program.
    if find_by_pid_file(host, status.pid) == name and host.exe(status.pid):
        # That spares a healthy monitor the arguments, which take a thread.
        process_guest: GuestIdentity | None = read_noted_identity(host, name)
    else:
        process_guest = _identify(host, status.pid)
    return status if process_guest is not None and is_same_guest(guest, process_guest) else None


def read_noted_identity(host: Host, name: str) -> GuestIdentity:
    """Return a domain's name, with the UUID of its status file."""
    text = read_status_xml(host, GuestIdentity(name=name))
    return GuestIdentity(name=name, uuid=text.partition("<uuid>")[2].partition("</uuid>")[0].lower())


def find_by_pid_file(host: Host, pid: int) -> str:
    """Return the domain whose pid file a process has open, or nothing.

    libvirt leaves it open and locked in each QEMU (virExec), also in one that it has forgotten after a destroy.
    """
    try:
        numbers = sorted(host.list_names(f"/proc/{pid}/fd"), key=int)
    except OSError:
        return ""
    for number in numbers:
        folder, _, file = host.link(f"/proc/{pid}/fd/{number}").removesuffix(" (deleted)").rpartition("/")
        # driver.pid is that of libvirt's daemon. A path of another mount namespace may begin above our root.
        if folder.endswith(STATUS_FOLDER) and file.endswith(".pid") and file != "driver.pid":
            return file.removesuffix(".pid")
    return ""


def find_marked_guest(host: Host, resource: str) -> GuestIdentity | None:
    """Return the guest of this node that a move has marked as a resource's; None if there is none.

    The mark names the guest's UUID too, so that a definition which was copied for another guest does not count.
    """
    for name in host.list_names(STATUS_FOLDER):
        text = read_or_empty(host, f"{STATUS_FOLDER}/{name}") if name.endswith(".xml") else ""
        element = _find_tag(text, GUEST_MARK)
        status = parse_status(text) if _attribute(element, "name") == resource else None
        process_guest = _identify(host, status.pid) if status is not None and status.pid else None
        if process_guest is not None and process_guest.uuid == _attribute(element, "uuid"):
            return process_guest
    return None


def parse_drbd_mark(xml: str) -> tuple[str, str, list[str]]:
    """Return the resource of a migrating guest, the node that it comes from, and the DRBD resources that it holds.

    A mark that was copied from the definition of another guest does not count.
    """
    element = _find_tag(xml, GUEST_MARK)
    if f"<uuid>{_attribute(element, 'uuid')}</uuid>" not in xml:
        return "", "", []
    return _attribute(element, "name"), _attribute(element, "source"), _attribute(element, "drbd_resources").split()


def parse_disks_mark(xml: str) -> str:
    """Return the digest of the disks that the source of a migration knew as those of the guest's definition."""
    return _attribute(_find_tag(xml, GUEST_MARK), "disks_digest")


def parse_no_room_mark(xml: str) -> dict[str, str]:
    """Return what NO_ROOM_MARK says; nothing for a guest without it."""
    element = _find_tag(xml, NO_ROOM_MARK)
    return {name: _attribute(element, name) for name in ("pool", "part", "free")} if element else {}


def parse_shutdown_mark(xml: str) -> str:
    """Return the step that SHUTDOWN_MARK names; nothing for a guest without it."""
    return _attribute(_find_tag(xml, SHUTDOWN_MARK), "step")


def _find_tag(text: str, name: str) -> str:
    start = text.find(f"<{name} ")
    return text[start : text.find(">", start)] if start >= 0 else ""


def parse_operation(text: str) -> str:
    """Return what libvirt does with a guest at the moment: ``<job async='migration out' ...>`` of its status file.

    The element stands before the guest's definition, and only while there is an operation that takes long.
    """
    operation = parse_job_attribute(text, "async")
    return "" if operation == "none" else operation


def parse_job_attribute(text: str, name: str) -> str:
    """Return an attribute of that element, such as the ``phase`` of a migration; empty if there is none."""
    return _attribute(_find_tag(text.partition("<domain ")[0], "job"), name)


def read_operation(host: Host, guest: GuestIdentity) -> tuple[GuestState, str] | None:
    """Return a guest's state and what libvirt does with it, both of one moment; None if that is not written down."""
    try:
        text = host.read(f"{STATUS_FOLDER}/{guest.name or complete_identity(host, guest).name}.xml")
    except OSError:
        return None
    status = parse_status(text)
    # A file that is not whole may lack the very element.
    return (status, parse_operation(text)) if status is not None and "</domstatus>" in text else None


def parse_disks(text: str) -> str:
    """Return what a running guest's disks are written to, as libvirt's status file spells it, for comparison alone:
    ``vda file='/srv/vm/web1.qcow2'``, separated by tabs.

    Drives are left out, whose media change, and transient disks, whose writes are lost on purpose.
    """
    disks = []
    for piece in text.partition("<domain ")[2].split("<disk ")[1:]:
        disk = piece.partition("</disk>")[0]
        if _attribute(f" {disk.partition('>')[0]}", "device") in ("cdrom", "floppy") or "<transient" in disk:
            continue
        # The first source is the image that is written, those behind it lie below. The index numbers QEMU's nodes.
        source = disk.partition("<source ")[2].partition(">")[0].rstrip("/")
        before, index, after = source.partition("index='")
        target = disk[disk.find("<target ") :]
        disks.append(f"{_attribute(target, 'dev')} {before}{after.partition(chr(39))[2] if index else ''}".strip())
    return "\t".join(disks)


def read_disks(host: Host, guest: GuestIdentity) -> str:
    """Return the same for a guest of this node; nothing also where it cannot be read."""
    return parse_disks(read_status_xml(host, guest))


def read_status_xml(host: Host, guest: GuestIdentity) -> str:
    """Return the whole status file of a guest; nothing where it cannot be read."""
    return read_or_empty(host, f"{STATUS_FOLDER}/{guest.name}.xml")


def read_status_time(host: Host, guest: GuestIdentity) -> float:
    """Return when libvirt last wrote a guest's status file, by the wall clock; 0 where there is none."""
    try:
        return host.changed_at(f"{STATUS_FOLDER}/{guest.name}.xml")
    except OSError:
        return 0.0


def may_have_firmware(text: str) -> bool:
    """Tell from a status file, without parsing it, whether the guest may have UEFI variables or a TPM."""
    return "<nvram" in text or "<tpm" in text


def parse_definition(text: str) -> str:
    """Return the running guest's definition in a status file; nothing if the file is not whole."""
    _, start, rest = text.partition("<domain ")
    domain, end, _ = rest.rpartition("</domain>")
    return start + domain + end if end else ""


def parse_agent_channel(text: str) -> str:
    """Return whether somebody has opened the guest agent's channel from inside the guest, in libvirt's words:
    ``connected`` or ``disconnected`` of a status file; nothing where the guest has no such channel.
    """
    start = text.find(" name='org.qemu.guest_agent.0'")
    return _attribute(text[start : text.find(">", start)], "state") if start >= 0 else ""


def read_agent_channel(host: Host, name: str) -> str:
    """Return the same for a guest of this node, by its name; nothing also where it cannot be read."""
    return parse_agent_channel(read_status_xml(host, GuestIdentity(name=name)))


def read_agent_connection(host: Host, guest: GuestIdentity, pid: int) -> str:
    """Return the inode of the socket by which libvirt is connected to a guest's agent; nothing if it is not."""
    text = read_status_xml(host, guest)
    if parse_agent_channel(text) != "connected":
        return ""
    channels = (piece.partition("</channel>")[0] for piece in text.split("<channel ")[1:])
    paths = [_read_path(channel) for channel in channels if parse_agent_channel(channel)]
    try:
        table = host.read_bytes(f"/proc/{pid}/net/unix").decode("utf-8", "replace")
    except OSError:
        return ""
    # The last columns are St, Inode and Path, and 03 is SS_CONNECTED (proc_net(5)).
    sockets = (line.split(None, 7) for line in table.split("\n"))
    return " ".join(each[6] for each in sockets if len(each) == 8 and each[5] == "03" and each[7] in paths)


def monitor_path(host: Host, guest: GuestIdentity) -> str:
    """Return the socket at which QEMU serves its monitor, as libvirt noted it; nothing where it noted none."""
    return _read_path(_find_tag(read_status_xml(host, guest), "monitor"))


def _read_path(element: str) -> str:
    path = _attribute(element, "path")
    for escaped, letter in (("&lt;", "<"), ("&gt;", ">"), ("&apos;", "'"), ("&quot;", '"'), ("&amp;", "&")):
        path = path.replace(escaped, letter)
    return path


def is_main_loop_waiting(host: Host, pid: int, process: Process | None) -> bool:
    """Tell whether QEMU's main thread waits for something else than events just now (proc_pid_wchan(5))."""
    if process is not None and process.state == "D":
        return True
    function = read_or_empty(host, f"/proc/{pid}/wchan")
    return any(part in function for part in WAITS)


def guest_of_process(host: Host, pid: int) -> GuestIdentity | None:
    """Return whose QEMU a process is, or may be; None for one that is certainly nobody's.

    Raises CommandTimeout for a QEMU that is stuck, and may be anybody's.
    """
    guest = _identify(host, pid)
    if guest is None or may_be_qemu(host.exe(pid)):
        return guest
    status = _read_noted_state(host, guest.name)
    return guest if status is not None and status.pid == pid else None


def _identify(host: Host, pid: int) -> GuestIdentity | None:
    """Return the guest that a process's arguments name."""
    arguments = host.cmdline(pid)
    return _identify_stuck(host, pid) if arguments == UNREADABLE else parse_cmdline(arguments)


def _identify_stuck(host: Host, pid: int) -> GuestIdentity | None:
    """Do the same by a process's program, its descriptors and libvirt's files, which need no lock on its memory.

    Raises CommandTimeout for a QEMU that nothing names.
    """
    name = find_by_pid_file(host, pid)
    program = host.exe(pid).rpartition("/")[2]
    if not name and program and not program.startswith(EMULATORS):
        # Also if libvirt has noted its id: that may have been used again.
        return None
    for file in host.list_names(STATUS_FOLDER):
        guest = GuestIdentity(name=file.removesuffix(".xml"))
        status = parse_status(read_status_xml(host, guest)) if file.endswith(".xml") else None
        if status is not None and status.pid == pid and name in ("", guest.name):
            _tell_monitor(host, guest.name)
            return read_noted_identity(host, guest.name)
    if name:
        return GuestIdentity(name=name)
    process = host.process(pid)
    if process is None or process.is_kernel:
        return None
    from kvmha.tools.qemu import control_group

    if control_group.is_of_other_service(host, pid):
        return None
    raise _make_doubt(pid)


def _make_doubt(pid: int) -> CommandTimeout:
    """Return the error about a QEMU that may be any guest's."""
    return CommandTimeout((f"process {pid}",), "may be the guest's QEMU: it is stuck, and its arguments cannot be read")


def _tell_monitor(host: Host, name: str) -> None:
    path = f"{STUCK_MARKS}/{name}"
    if not host.exists(path):
        try:
            host.write(path, "")
        except OSError:
            pass


def may_be_qemu(exe: str) -> bool:
    """Tell whether a program may be QEMU; not those that only carry its arguments: shells, searches, editors.

    QEMU goes by many names, so what is not known to be something else may be it, and so may what cannot be told. A
    script that wraps QEMU hands the arguments on, and is itself known by the process id that libvirt noted.
    """
    return exe.removesuffix(" (deleted)").rpartition("/")[2].rstrip("0123456789.-") not in NOT_QEMU


def is_process_of_guest(host: Host, pid: int, guest: GuestIdentity) -> bool:
    """Tell whether a process is this guest's QEMU now, or may be. Raises CommandTimeout if nothing tells."""
    try:
        process_guest = guest_of_process(host, pid) if pid else None
    except CommandTimeout:
        from kvmha.tools.qemu import control_group

        if control_group.is_of_other_domain(host, pid, guest.name):
            return False
        raise
    if process_guest is not None and not process_guest.uuid and not guest.name:
        raise _make_doubt(pid)
    return process_guest is not None and is_same_guest(guest, process_guest)


def find_processes(host: Host, guest: GuestIdentity) -> list[int]:
    """Return the ids of all QEMU processes of a guest on this node, by looking at every process.

    One that is ending has lost its arguments and may still have its disks open: it counts where libvirt noted its id.
    Raises CommandTimeout if there is none, but a stuck QEMU that may be the guest's.
    """
    pids = []
    doubt = None
    for pid in host.pids():
        try:
            if is_process_of_guest(host, pid, guest):
                pids.append(pid)
        except CommandTimeout as error:
            doubt = error
    pids = pids or _find_ending_process(host, guest)
    if doubt is not None and not pids:
        raise doubt
    return pids


def complete_identity(host: Host, guest: GuestIdentity) -> GuestIdentity:
    """Return the name and the UUID of a guest, as its process has them where one is not known."""
    if guest.name and guest.uuid:
        return guest
    return next((other for other in find_guests(host).values() if is_same_guest(guest, other)), guest)


def find_guests(host: Host) -> dict[int, GuestIdentity]:
    """Return the guests on this node by their QEMU processes. It proves no absence: a stuck QEMU may be left out."""
    guests = {}
    for pid in host.pids():
        try:
            guest = guest_of_process(host, pid)
        except CommandTimeout:
            continue
        if guest is not None:
            guests[pid] = guest
    return guests


def find_all_processes(host: Host) -> list[int]:
    """Return the ids of the QEMU processes of those guests."""
    return list(find_guests(host))


def find_guests_and_proofs(host: Host) -> tuple[list[int], list[int]]:
    """Return the QEMU processes of guests, and those of guests that were started from a backup to prove it."""
    guests: list[int] = []
    proofs: list[int] = []
    for pid, guest in find_guests(host).items():
        (proofs if guest.is_proof else guests).append(pid)
    return guests, proofs


def _read_noted_state(host: Host, name: str) -> GuestState | None:
    """Return what libvirt wrote down for the guest of a name; its process may be another's by now."""
    try:
        head = host.read_bytes(f"{STATUS_FOLDER}/{name}.xml", limit=HEAD_BYTES)
    except OSError:
        return None
    return parse_status(head.decode("utf-8", "replace"))


def _find_ending_process(host: Host, guest: GuestIdentity) -> list[int]:
    """Return the id of a process that libvirt noted for a guest and that has not let go of everything on its way out.

    Its first thread may be a zombie for long, while others wait in the kernel for the storage (proc(5)).
    """
    status = _read_noted_state(host, guest.name) if guest.name else None
    if status is None or not status.pid or host.cmdline(status.pid):
        return []
    process = host.process(status.pid)
    is_over = process is None or process.is_kernel or (process.state in "ZX" and process.threads <= 1)
    return [] if is_over else [status.pid]


def _attribute(element: str, name: str) -> str:
    _, separator, rest = element.partition(f" {name}=")
    if not separator or rest[:1] not in ("'", '"'):
        return ""
    return rest[1:].partition(rest[0])[0]


def _guest_name(option: str) -> str:
    """Return NAME of ``guest=NAME,debug-threads=on``; QEMU's option syntax doubles a comma inside a value."""
    # No argument has a NUL of its own.
    return option.removeprefix("guest=").replace(",,", "\0").partition(",")[0].replace("\0", ",")
