"""The options of ``virsh migrate``, as operators write them into ``migrate_options``, in libvirt's own terms.

The words and their meaning are those of virsh 9.0 to 11.3 (``virsh help migrate`` and virsh(1)); the flags and the
names of the parameters are libvirt's (include/libvirt/libvirt-domain.h: VIR_MIGRATE_*).
"""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FLAG = "flag"
NUMBER = "number"
TEXT = "text"
LIST = "list"


class Option(Record):
    """One option that is taken."""

    kind: str = FLAG
    flags: tuple[str, ...] = ()
    """Names of libvirt's flags, without VIR_MIGRATE_."""
    parameter: str = ""
    """Name of libvirt's typed parameter."""
    lowest: int = 1
    highest: int = 2**31 - 1
    choices: tuple[str, ...] = ()
    needs: str = ""
    """Another option, without which libvirt refuses this one."""


class MigrateOptions(Record):
    """What the options ask for."""

    flags: tuple[str, ...] = ()
    parameters: dict[str, Any] = {}  # noqa: RUF012 (never changed: records are frozen)
    """Numbers, texts and tuples of texts, by libvirt's name of the parameter."""


def _flag(*flags: str, needs: str = "") -> Option:
    return Option(flags=flags, needs=needs)


def _number(parameter: str, lowest: int = 1, highest: int = 2**31 - 1, needs: str = "") -> Option:
    return Option(kind=NUMBER, parameter=parameter, lowest=lowest, highest=highest, needs=needs)


def _text(parameter: str, needs: str = "") -> Option:
    return Option(kind=TEXT, parameter=parameter, needs=needs)


MIGRATE_URI = "migrate_uri"
BANDWIDTH = "bandwidth"

OPTIONS = {
    # Every move of ours is live, and virsh alone has a terminal to be verbose on.
    "--live": _flag(),
    "--verbose": _flag(),
    "--p2p": _flag("PEER2PEER"),
    "--tunnelled": _flag("PEER2PEER", "TUNNELLED"),
    "--persistent": _flag("PERSIST_DEST"),
    "--undefinesource": _flag("UNDEFINE_SOURCE"),
    "--change-protection": _flag("CHANGE_PROTECTION"),
    "--unsafe": _flag("UNSAFE"),
    "--abort-on-error": _flag("ABORT_ON_ERROR"),
    "--bandwidth": _number(BANDWIDTH),
    "--available-switchover-bandwidth": _number("bandwidth.avail.switchover"),
    "--auto-converge": _flag("AUTO_CONVERGE"),
    "--auto-converge-initial": _number("auto_converge.initial", 1, 99, needs="--auto-converge"),
    "--auto-converge-increment": _number("auto_converge.increment", 1, 99, needs="--auto-converge"),
    "--postcopy": _flag("POSTCOPY"),
    "--postcopy-bandwidth": _number("bandwidth.postcopy", needs="--postcopy"),
    "--parallel": _flag("PARALLEL"),
    "--parallel-connections": _number("parallel.connections", 1, 255, needs="--parallel"),
    "--zerocopy": _flag("ZEROCOPY", needs="--parallel"),
    "--compressed": _flag("COMPRESSED"),
    "--comp-methods": Option(kind=LIST, parameter="compression", choices=("mt", "xbzrle", "zlib", "zstd")),
    "--comp-mt-level": _number("compression.mt.level", 0, 9, needs="--comp-methods mt"),
    "--comp-mt-threads": _number("compression.mt.threads", 1, 255, needs="--comp-methods mt"),
    "--comp-mt-dthreads": _number("compression.mt.dthreads", 1, 255, needs="--comp-methods mt"),
    "--comp-xbzrle-cache": _number("compression.xbzrle.cache", highest=2**63 - 1, needs="--comp-methods xbzrle"),
    "--comp-zlib-level": _number("compression.zlib.level", 0, 9, needs="--comp-methods zlib"),
    "--comp-zstd-level": _number("compression.zstd.level", 0, 20, needs="--comp-methods zstd"),
    "--tls": _flag("TLS"),
    "--tls-destination": _text("tls.destination", needs="--tls"),
    "--rdma-pin-all": _flag("RDMA_PIN_ALL"),
    "--copy-storage-all": _flag("NON_SHARED_DISK"),
    "--copy-storage-inc": _flag("NON_SHARED_INC"),
    "--copy-storage-synchronous-writes": _flag("NON_SHARED_SYNCHRONOUS_WRITES"),
    "--migrate-disks": Option(kind=LIST, parameter="migrate_disks"),
    "--migrate-disks-detect-zeroes": Option(kind=LIST, parameter="migrate_disks_detect_zeroes"),
    "--disks-port": _number("disks_port", 1, 65535),
    "--disks-uri": _text("disks_uri"),
    "--listen-address": _text("listen_address"),
    "--graphicsuri": _text("graphics_uri"),
    "--migrateuri": _text(MIGRATE_URI),
}

_WHO_REASON = "the guest keeps its name and its definition"
_WHEN_REASON = "the timeout of migrate_to limits the migration, which is aborted before it with the guest running"

REFUSED = {
    "--domain": "the cluster chooses the guest",
    "--desturi": "remoteuri sets the connection to the target",
    "--dname": _WHO_REASON,
    "--xml": _WHO_REASON,
    "--persistent-xml": _WHO_REASON,
    "--offline": "it copies only the definition, and no running guest",
    "--suspend": "it leaves the guest paused on the target",
    "--direct": "QEMU has no direct migration (leave it out, or use --p2p)",
    "--timeout": _WHEN_REASON,
    "--timeout-suspend": _WHEN_REASON,
    "--timeout-postcopy": _WHEN_REASON,
    "--postcopy-after-precopy": "virsh implements it, and not libvirt (use --postcopy)",
    "--postcopy-resume": "it resumes a failed migration, and starts none",
}
"""Options that decide who moves or where to, or that would leave the guest otherwise than the cluster believes."""


def parse(text: str) -> tuple[MigrateOptions, list[str]]:
    """Return what a text of options asks for, and a sentence for each word that is wrong in it.

    The words are split as a shell does, quotes included. A value follows its option or stands behind a ``=``.
    """
    import shlex

    try:
        words = shlex.split(text)
    except ValueError as error:
        return MigrateOptions(), [f"cannot be split into words: {str(error).lower()}"]
    values, errors = _pair_with_values(words)
    parameters: dict[str, Any] = {}
    flags: list[str] = []
    for name, value in values.items():
        option = OPTIONS[name]
        flags += [flag for flag in option.flags if flag not in flags]
        if option.kind != FLAG:
            try:
                parameters[option.parameter] = _parse_value(name, option, value)
            except ValueError as error:
                errors.append(str(error))
    errors += [
        f"{name} needs {OPTIONS[name].needs}"
        for name in values
        if not _is_satisfied(OPTIONS[name].needs, values, parameters)
    ]
    return MigrateOptions(flags=tuple(flags), parameters=parameters), errors


def _pair_with_values(words: list[str]) -> tuple[dict[str, str], list[str]]:
    """Return the known options with their values, and a sentence for each word that is none."""
    values: dict[str, str] = {}
    errors: list[str] = []
    rest = list(words)
    while rest:
        word = rest.pop(0)
        name, equals, value = word.partition("=")
        option = OPTIONS.get(name)
        takes_value = option.kind != FLAG if option else name in _REFUSED_WITH_VALUE
        if takes_value and not equals and rest and not rest[0].startswith("--"):
            value = rest.pop(0)
            equals = "="
        if option is None:
            errors.append(_option_error(name, word))
        elif option.kind == FLAG and equals:
            errors.append(f"{name} takes no value")
        elif option.kind != FLAG and not value:
            errors.append(f"{name} needs a value")
        elif name in values and option.kind != FLAG:
            errors.append(f"{name} is given twice")
        else:
            values[name] = value
    return values, errors


_REFUSED_WITH_VALUE = ("--domain", "--desturi", "--dname", "--xml", "--persistent-xml", "--timeout")


def _option_error(name: str, word: str) -> str:
    if name in REFUSED:
        return f"{name} is not supported: {REFUSED[name]}"
    if not name.startswith("--"):
        return f"not an option: {word}"
    import difflib

    close = difflib.get_close_matches(name, OPTIONS, n=1)
    return f"{name} is not an option of virsh migrate" + (f" (did you mean {close[0]}?)" if close else "")


def _parse_value(name: str, option: Option, text: str) -> Any:
    if option.kind == TEXT:
        return text
    if option.kind == LIST:
        parts = tuple(part for part in text.split(",") if part)
        strange = [part for part in parts if option.choices and part not in option.choices]
        if strange or not parts:
            raise ValueError(f"{name}={text} is not one of {', '.join(option.choices) or 'names separated by commas'}")
        return parts
    if not (text.isascii() and text.isdigit()) or not option.lowest <= int(text) <= option.highest:
        bound = (
            f"from {option.lowest} to {option.highest}"
            if option.highest < 2**31 - 1
            else f"of at least {option.lowest}"
        )
        raise ValueError(f"{name}={text} is not a whole number {bound}")
    return int(text)


def _is_satisfied(need: str, given: dict[str, str], parameters: dict[str, Any]) -> bool:
    """Tell whether what an option needs is there: another option, with one of its values if that is named."""
    name, _, value = need.partition(" ")
    if not need or (not value and name in given):
        return True
    return bool(value) and value in parameters.get(OPTIONS[name].parameter, ())
