"""libvirt's binding with each call written to the host's trace, if it has one.

Of arguments and results only numbers and names are shown, and of an error only its code: a message can quote a line
of a definition.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.host import Host

WITH_NAME = ("lookupBy", "LookupBy", "block")
"""What the calls have in their names whose first argument is a name, a UUID, a path or a disk's target."""


def with_trace(host: Host, libvirt: Any) -> Any:
    """Return the binding for the calls of a host."""
    trace = getattr(host, "trace", None)
    return libvirt if trace is None else _Traced(libvirt, trace, libvirt)


def qemu_binding(domain: Any) -> Any:
    """Return the module libvirt_qemu for calls about a domain."""
    import libvirt_qemu

    return domain.stand_in_for(libvirt_qemu) if isinstance(domain, _Traced) else libvirt_qemu


class _Traced:
    """Stands in for a module or an object of the binding, and for each object that it returns."""

    def __init__(self, real: Any, trace: Any, libvirt: Any, node: str = "", label: str = "") -> None:
        self._real = real
        self._trace = trace
        self._libvirt = libvirt
        self._node = node
        self._label = label

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._real, name)
        if not callable(value) or isinstance(value, type):
            return value
        return lambda *arguments, **options: self._call(name, arguments, options)

    def stand_in_for(self, module: Any) -> _Traced:
        """Return another module of the binding, with this object's node."""
        return _Traced(module, self._trace, self._libvirt, self._node)

    def _call(self, name: str, arguments: tuple[Any, ...], options: dict[str, Any]) -> Any:
        import re

        node = self._node
        label = ""
        shown = [_format(value) for value in (*arguments, *options.values())]
        if name in ("open", "openReadOnly"):
            shown[0] = re.sub(r"(?<=//).*@|\?.*", "", arguments[0] or "")
            node = re.sub(r"^.*?//|(:\d+)?/.*", "", shown[0])
        elif arguments and isinstance(arguments[0], str) and any(part in name for part in WITH_NAME):
            label = shown[0] = arguments[0]
        elif name.startswith("qemu") and (command := re.match(r'\{"execute": ?"([\w-]+)"', str(arguments[1]))):
            shown[1] = command[1]
        function = getattr(self._real, name)
        subject = f"{self._label}." if self._label else ""
        result = self._trace.call(
            node,
            f"libvirt: {subject}{name}({', '.join(shown)})",
            lambda: function(*_unwrap(arguments), **options),
            str if name in ("name", "UUIDString") else _format_result,
            self._name_error,
        )
        return self._wrap(result, node, label)

    def _wrap(self, result: Any, node: str, label: str) -> Any:
        kind = type(result)
        if kind in (list, tuple):
            return kind(self._wrap(value, node, label) for value in result)
        if not kind.__name__.startswith("vir"):
            return result
        return _Traced(result, self._trace, self._libvirt, node, label or kind.__name__)

    def _name_error(self, error: Any) -> str:
        if not isinstance(error, self._libvirt.libvirtError):
            return f"ended by {type(error).__name__}"
        # The levels of errors have the prefix of the codes, and their first numbers.
        levels = ("VIR_ERR_NONE", "VIR_ERR_WARNING", "VIR_ERR_ERROR")
        names = (name for name in dir(self._libvirt) if name.startswith("VIR_ERR_") and name not in levels)
        return next((name for name in names if getattr(self._libvirt, name) == error.get_error_code()), "error")


def _unwrap(argument: Any) -> Any:
    if type(argument) in (list, tuple):
        return type(argument)(_unwrap(value) for value in argument)
    return argument._real if isinstance(argument, _Traced) else argument


def _format(argument: Any) -> str:
    if isinstance(argument, _Traced):
        return argument._label
    return str(argument) if argument is None or isinstance(argument, int) else "..."


def _format_result(result: Any) -> str:
    values = result if isinstance(result, (list, tuple)) else [result]
    return str(result) if all(isinstance(value, int) for value in values) else "ok"
