"""Trace an action, when and where the shell agents would (ocf_start_trace in ocf-shellfuncs).

``crm resource trace`` gives operations trace_ra and trace_dir. ``pcs resource debug-* --full`` has crm_resource set
OCF_TRACE_RA, and OCF_TRACE_FILE to /dev/stderr. pcs takes only parameters that the metadata names.
"""

from __future__ import annotations

import posix

from kvmha.host import CommandError, dates
from kvmha.ocf.spec import Param, parse_params

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import Any

    from kvmha.host import Host
    from kvmha.ocf.env import OcfEnv

TRACE_PARAMS = (
    Param(
        name="trace_ra",
        kind="boolean",
        default="false",
        shortdesc="Trace each action",
        longdesc="Record each program, call of libvirt and file that an action uses.",
    ),
    Param(
        name="trace_dir",
        default="/var/lib/heartbeat/trace_ra",
        shortdesc="Folder for traces",
        longdesc="Each traced action writes AGENT/RESOURCE.ACTION.TIME here. Nothing removes these files.",
    ),
    Param(
        name="trace_file",
        shortdesc="File for traces",
        longdesc="An absolute path. All traces are appended to this file instead.",
    ),
)
"""Of every agent. They are not in its table, which each monitor parses; and a wrong value fails no action."""

STDERR = 2

WRITE_LIMIT_S = 1.0
"""After this time a file that hangs is given up."""


def run_traced(agent: str, env: OcfEnv, environ: Mapping[str, str], host: Host, run: Callable[[Any], int]) -> int:
    """Run an action on a host that traces it, if that is wanted and can be written; return its exit code."""
    texts = {
        **env.params,
        "trace_ra": environ.get("OCF_TRACE_RA") or env.params.get("trace_ra", ""),
        "trace_file": environ.get("OCF_TRACE_FILE") or env.params.get("trace_file", ""),
    }
    values, _errors = parse_params(TRACE_PARAMS, texts)
    if not values["trace_ra"] or env.action == "meta-data":
        return run(host)
    fd = _open_destination(agent, env, host, values)
    if fd is None:
        return run(host)
    import os

    from kvmha.trace import Trace, describe_exit
    from kvmha.trace.arguments import format_command
    from kvmha.trace.traced_host import TracedHost

    def write(line: bytes) -> None:
        host.call_with_timeout(lambda: os.write(fd, line), what="the trace", timeout=WRITE_LIMIT_S)

    trace = Trace(host, env.node or posix.uname().nodename, write)
    action = f"{agent}({env.instance}) {env.action}"
    trace.note(f"{action}: {format_command([f'{name}={value}' for name, value in sorted(env.params.items())])}")
    traced = TracedHost(host, trace, shows_files=True)
    try:
        # On standard error the exit reason comes last, and the caller prints the exit code.
        return run(traced) if fd == STDERR else trace.call("", action, lambda: run(traced), describe_exit)
    finally:
        trace.close()


def _open_destination(agent: str, env: OcfEnv, host: Host, values: Mapping[str, str]) -> int | None:
    """Return the descriptor for the trace; None, with a line in the log, if there can be none."""
    import os

    path = values["trace_file"]
    if path == "/dev/stderr" or (not path and not env.is_from_pacemaker and posix.isatty(0)):
        return STDERR
    if not path.startswith("/"):
        stamp = dates.format_local(host.wall_clock(), "%Y-%m-%d.%H:%M:%S")
        path = f"{values['trace_dir']}/{agent}/{env.instance}.{env.action}.{stamp}"

    def open_file() -> int:
        os.makedirs(os.path.dirname(path), exist_ok=True)
        return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)

    try:
        return host.call_with_timeout(open_file, what="its storage", timeout=WRITE_LIMIT_S)
    except (OSError, CommandError, RuntimeError) as error:
        from kvmha.ocf.report import Report

        report = Report(agent=agent, instance=env.instance, action=env.action)
        report.log(f"{path}: cannot write the trace: {getattr(error, 'strerror', error)}", warning=True)
        return None
