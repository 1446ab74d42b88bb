"""Run an agent: from Pacemaker's call to the exit code, with the rules for errors and time in one place."""

from __future__ import annotations

import posix
import sys

from kvmha.host import CommandError, CommandMissing, Host
from kvmha.ocf import codes
from kvmha.ocf.env import OcfEnv
from kvmha.ocf.spec import Action, Param, parse_params

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, NoReturn, TypeVar

    from kvmha.ocf.report import Report

    T = TypeVar("T")

DEFAULT_TIMEOUT = 20.0
"""Timeout of an action, in seconds, where neither Pacemaker nor the table gives one: Pacemaker's own default."""

STRICT = ("start", "promote", "migrate_to", "validate-all")
"""Actions that fail on a wrong parameter. All others must tell the truth about what runs, whatever the parameters."""


class OcfError(Exception):
    """An expected failure of an action: its exit code, and a reason that names object, problem and cause."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code = code
        self.reason = reason


class Agent:
    """Base of the agents: a table, and a method for each action (``validate-all`` is ``validate_all``)."""

    name: str
    shortdesc: str
    longdesc: str
    params: tuple[Param, ...]
    actions: tuple[Action, ...]

    def __init__(self, env: OcfEnv, host: Host) -> None:
        self.env = env
        self.host = host
        self.values, self.parse_errors = parse_params(self.params, env.params)
        timeout = env.timeout or self._advertised_timeout()
        # Pacemaker ends an overdue agent with SIGKILL and no warning, so ours ends itself before that.
        self.started_at = host.now()
        self.deadline = self.started_at + timeout - min(2.0, timeout * 0.05)

    @property
    def report(self) -> Report:
        """Exit reasons and log of this call; a healthy monitor has none, and does not load the module."""
        return _report_for(type(self), self.env, self.host.now() - self.started_at)

    def param(self, name: str) -> Any:
        """Return a parameter's value: str, int, bool, or None for an integer that is not set."""
        return self.values[name]

    def time_left(self, reserve: float = 0.0) -> float:
        """Return the seconds that are left of this action, less a reserve for what comes after; never negative."""
        return max(self.deadline - self.host.now() - reserve, 0.0)

    def use_disk(self, what: str, call: Callable[[], T]) -> T:
        """Make a call that needs a disk, in half of the time that is left. Raises CommandTimeout."""
        return self.host.call_with_timeout(call, what=what, timeout=self.time_left() / 2)

    def degraded(self, reason: str) -> int:
        """Return DEGRADED, and give the reason: the service runs, but something below it is reduced."""
        self.report.exit_reason(reason)
        return codes.DEGRADED

    def validation_errors(self) -> list[str]:
        """Return error messages about parameters that the rows of the table cannot check alone."""
        return []

    def note_refusal(self) -> None:
        """Called when an action is refused for a wrong parameter; overridden by agents that must remember it."""

    def validate_all(self) -> int:
        """Check that this node has what the parameters need; never called with wrong parameters."""
        return codes.SUCCESS

    def reload_agent(self) -> int:
        """Apply changed parameters. Each action reads them again, so there is nothing to do."""
        return codes.SUCCESS

    def _advertised_timeout(self) -> float:
        for action in self.actions:
            if action.name == self.env.action:
                return float(action.timeout)
        return DEFAULT_TIMEOUT


def run_action(cls: type[Agent], env: OcfEnv, host: Host) -> int:
    """Run one action and return its exit code; on failure the last line on standard error is the exit reason."""
    if env.action == "meta-data":
        from kvmha.ocf.metadata import render_metadata

        sys.stdout.write(render_metadata(cls, has_doctype=not env.is_from_pacemaker))
        sys.stdout.flush()
        return codes.SUCCESS
    if env.action not in {action.name for action in cls.actions}:
        _report_for(cls, env).exit_reason(
            f'no such action: "{env.action}" (actions: {", ".join(sorted({a.name for a in cls.actions}))})'
        )
        return codes.ERR_UNIMPLEMENTED
    agent = cls(env, host)
    if env.action in STRICT:
        errors = [*agent.parse_errors, *agent.validation_errors()]
        if errors:
            agent.note_refusal()
            agent.report.exit_reasons(errors)
            return codes.ERR_CONFIGURED
    if env.action == "reload-agent":
        return _reload_parameters(agent)
    try:
        action = getattr(agent, env.action.replace("-", "_"))
        code: int = action()
    except OcfError as error:
        agent.report.failure(error.reason)
        return error.code
    except (CommandError, OSError) as error:
        agent.report.failure(f"{env.action}: {error}")
        return _exit_code_of(error, env)
    return code


def _reload_parameters(agent: Agent) -> int:
    """Apply changed parameters, and always succeed; errors in them are logged.

    Pacemaker records a reload that failed as a start that failed. It then stops what runs well, and after a 6, which a
    slip in any parameter would be, on all nodes and for good.
    """
    for reason in (*agent.parse_errors, *agent.validation_errors()):
        agent.report.log(f"runs on, but would not start again: {reason}", warning=True)
    try:
        agent.reload_agent()
    except (OcfError, CommandError, OSError) as error:
        agent.report.log(f"reload-agent: {error}", warning=True)
    return codes.SUCCESS


def _report_for(cls: type[Agent], env: OcfEnv, seconds: float | None = None) -> Report:
    from kvmha.ocf.report import Report

    return Report(
        agent=cls.name,
        instance=env.instance,
        prefix=env.exit_reason_prefix,
        action=env.action,
        target=env.migrate_target or env.migrate_source,
        seconds=seconds,
    )


def _exit_code_of(error: Exception, env: OcfEnv) -> int:
    """Return the exit code for a tool's failure that an action did not handle itself.

    A missing program is a fact of the installation (5) only where that keeps the resource off this node. In stop and
    monitor it means that we do not know, and not knowing is 1.
    """
    if isinstance(error, CommandMissing) and env.action in STRICT:
        return codes.ERR_INSTALLED
    if isinstance(error, PermissionError) and posix.geteuid() != 0:
        return codes.ERR_PERM
    return codes.ERR_GENERIC


def _read_environment() -> dict[str, str]:
    """Return the environment as text, decoded as os.environ does it, so that bytes in a path survive."""
    encoding = sys.getfilesystemencoding()
    raw: dict[bytes, bytes] = posix.environ
    return {
        name.decode(encoding, "surrogateescape"): value.decode(encoding, "surrogateescape")
        for name, value in raw.items()
    }


def main(cls: type[Agent], *, beside: Callable[[Host], None] | None = None) -> NoReturn:
    """Run the agent's process, and exit; ``beside`` runs in a thread during an action that may hold up the cluster.

    It leaves by _exit, because a thread that waits in a hung library must not keep the process alive.
    """

    def run(host: Host) -> int:
        is_plain_monitor = env.interval and not env.check_level
        if beside is not None and env.node and not is_plain_monitor:
            host.call_aside(lambda: beside(host))
        return run_action(cls, env, host)

    try:
        environ = _read_environment()
        env = OcfEnv.from_environ(sys.argv[1:], environ)
        if env.params.get("trace_ra", "0") != "0" or "OCF_TRACE_RA" in environ:
            from kvmha.ocf.tracing import run_traced

            code = run_traced(cls.name, env, environ, Host(), run)
        else:
            code = run(Host())
    except Exception:
        from kvmha.ocf.report import Report

        # A defect of ours. The traceback goes to the executor's log, and the reason says so in one line.
        sys.stderr.reconfigure(encoding="ascii", errors="backslashreplace")  # type: ignore[union-attr]
        sys.excepthook(*sys.exc_info())
        error_type, error = sys.exc_info()[:2]
        prefix = _read_environment().get("OCF_EXIT_REASON_PREFIX", "ocf-exit-reason:")
        report = Report(agent=cls.name, instance="", prefix=prefix)
        report.exit_reason(f"defect in kvmha: {error_type.__name__ if error_type else ''}: {error}")
        code = codes.ERR_GENERIC
    posix._exit(code)
