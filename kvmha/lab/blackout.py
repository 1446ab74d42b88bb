"""The drill blackout: shut the cluster down, take the power from all nodes, give it back, and type nothing.

No node outlives it, so it is run from the machine below a lab.
"""

from __future__ import annotations

import contextlib
import json
import socket
from collections.abc import Callable, Sequence
from typing import Any

from kvmha.cluster.downtime.write_check import LINES, Writers, WriteService
from kvmha.host import Host
from kvmha.lab.guest import parse_answer
from kvmha.lab.guest_service import PORT
from kvmha.lab.lab import Lab
from kvmha.lab.plan import LabError
from kvmha.lab.process_watch import ProcessWatch
from kvmha.policy.drills.blackout import Blackout, GuestTimes
from kvmha.remedy import advise
from kvmha.tools.network import netns
from kvmha.tools.network.service_clients import SERVICE, Clients, ProbeTarget
from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.pacemaker.cib import guest_order
from kvmha.tools.systemd import cluster_log

# Seconds for the shutdown, and again for the start. They end a drill that went wrong, and measure nothing.
LIMIT_S = 300.0
OWN_KERNEL_LIMIT_S = 1200.0

QUERY_TIMEOUT_S = 120.0

RECORDS_BEFORE = 5

SHUTDOWN = ("kvmha", "cluster", "shutdown")


class BlackoutDrill:
    """One run on a lab that is up. ``writes`` are the guests that have a disk for records."""

    def __init__(
        self, host: Host, lab: Lab, *, apart_s: float, writes: Sequence[str], report: Callable[[str], None]
    ) -> None:
        self._host = host
        self._lab = lab
        self._apart_s = apart_s
        self._report = report
        self._nodes = [node.name for node in lab.plan.nodes]
        self._limit_s = OWN_KERNEL_LIMIT_S if lab.plan.has_kernels else LIMIT_S
        self._network = netns.path_of(lab.plan.netns)
        off = [node for node in self._nodes if lab.leader(node) is None]
        if off:
            raise LabError(f"{', '.join(off)}: powered off (the drill needs all nodes)")
        self._guests = {guest.name: guest.address for guest in lab.plan.guests if lab.guest_nodes(guest.name)}
        if not self._guests:
            raise LabError(f"lab {lab.plan.name}: no guest runs")
        for name in writes:
            if lab.plan.guest(name).name not in self._guests:
                raise LabError(f"--writes: {name}: does not run")
        self._writes = tuple(writes) or (tuple(self._guests) if lab.plan.has_kernels else ())

    def run(self) -> Blackout:
        """Run it, and return what was observed; all nodes have power afterwards. Raises LabError, CommandError."""
        host = self._host
        guests = self._guests
        clients = Clients(tuple(ProbeTarget(name=n, kind=SERVICE, address=a, port=PORT) for n, a in guests.items()))
        services = tuple(WriteService(name=name, kind=LINES, host=guests[name], port=PORT) for name in self._writes)
        writers = Writers(services, f"blackout{host.wall_clock():.0f}")
        # The machine does not see the processes of a node with a kernel of its own.
        containers = () if self._lab.plan.has_kernels else self._lab.plan.nodes
        watch = ProcessWatch(host, {node.name: netns.path_of(node.netns) for node in containers})
        with contextlib.ExitStack() as stack:
            with netns.entered(self._network):
                stack.enter_context(clients)
                stack.enter_context(writers)
            stack.enter_context(watch)
            if not self._wait(lambda: self._is_served(clients, writers)):
                raise LabError(
                    f"the drill did not start: not all of {', '.join(guests)} answer and accept writes",
                    "see " + advise("kvmha lab status"),
                )
            seen = self._predict()
            begun_at = host.wall_clock()
            seen = self._shut_down(seen)
            off_at = host.wall_clock()
            self._give_power()
            self._wait(lambda: all(times[-1] > off_at for times in clients.answers.values()) and self._is_whole())
            with netns.entered(self._network):
                booted_at = {name: self._query_boot_time(address) for name, address in guests.items()}
                written = {result.name: result for result in writers.stop_and_verify()}
        times = {}
        for name, answers in clients.answers.items():
            times[name] = seen.guests[name].replace(
                last_answer_at=max(at for at in answers if at <= off_at),
                booted_at=booted_at[name],
                first_answer_at=next((at for at in answers if at > off_at), None),
            )
        for name, result in written.items():
            times[name] = times[name].replace(
                records=result.acknowledged, lost_records=len(result.lost), read_error=result.message
            )
        seen = seen.replace(guests=times, ran_twice=tuple(twice.copies[0].name for twice in watch.double_runs))
        return self._add_journals(seen, begun_at, off_at)

    def _wait(self, condition: Callable[[], bool]) -> bool:
        return any(condition() for _ in self._host.poll(self._limit_s, 3.0 if self._lab.plan.has_kernels else 0.5))

    def _run(self, node: str, *argv: str, ok: tuple[int, ...] | None = (0,)) -> str:
        return self._lab.run(node, *argv, timeout=QUERY_TIMEOUT_S, ok=ok).out

    def _is_served(self, clients: Clients, writers: Writers) -> bool:
        is_answered = all(clients.is_answering(name, now=self._host.wall_clock()) for name in self._guests)
        return is_answered and all(writer.acknowledged >= RECORDS_BEFORE for writer in writers.writers)

    def _is_whole(self) -> bool:
        if any(self._lab.leader(node) is None for node in self._nodes):
            return False
        status = crm_mon.parse(self._run(self._nodes[0], *crm_mon.ARGV, ok=None))
        return status is not None and all(node.is_online and not node.is_unclean for node in status.nodes)

    def _predict(self) -> Blackout:
        def query(*argv: str) -> Any:
            return json.loads(self._run(self._nodes[0], *argv, "--dry-run", "--json"))

        after = guest_order.read_after(cib.parse(self._run(self._nodes[0], "cibadmin", "--query")))
        return Blackout(
            guests={name: GuestTimes(after=after.get(name, ())) for name in self._guests},
            predicted_shutdown_s=query(*SHUTDOWN)["seconds"],
            predicted_start_s=query("kvmha", "cluster", "start")["predicted_s"],
        )

    def _shut_down(self, seen: Blackout) -> Blackout:
        """Have the cluster shut down, and leave all nodes without mains: no fence device can switch one on."""
        self._report(f"{self._nodes[0]}: {' '.join(SHUTDOWN)}")
        begun = self._host.now()
        self._run(self._nodes[0], *SHUTDOWN, "--confirm", self._lab.plan.name)
        self._wait(lambda: all(self._lab.leader(node) is None for node in self._nodes))
        shutdown_s = round(self._host.now() - begun, 1)
        still_on = tuple(node for node in self._nodes if self._lab.leader(node) is not None)
        for node in self._nodes:
            self._lab.power(node, "dead")
        self._report(f"all nodes are without power after {shutdown_s:.0f} s")
        return seen.replace(still_on=still_on, shutdown_s=shutdown_s)

    def _give_power(self) -> None:
        with contextlib.ExitStack() as stack:
            for node in self._nodes:
                # Also after ^C.
                stack.callback(self._lab.power, node, "on")
            for node in self._nodes:
                self._host.sleep(self._apart_s if node != self._nodes[0] else 0.0)
                self._report(f"{node}: has power")
                self._lab.power(node, "on")

    def _query_boot_time(self, address: str) -> float | None:
        try:
            with socket.create_connection((address, PORT), timeout=30.0) as service:
                answer = parse_answer(service.makefile().readline())
        except OSError:
            return None
        return None if answer is None else self._host.wall_clock() - answer.uptime

    def _add_journals(self, seen: Blackout, begun_at: float, off_at: float) -> Blackout:
        """Return the observations with what the nodes have logged, in both boots."""
        lines: list[cluster_log.LogLine] = []
        kernel_log = ""
        for node in self._nodes:
            self._lab.wait_booted(node)
            text = self._run(node, *cluster_log.since_brief_argv(begun_at))
            lines += filter(None, map(cluster_log.parse_line, text.splitlines()))
            kernel_log += self._run(node, *cluster_log.kernel_argv(begun_at)) if self._lab.plan.has_kernels else ""
        events = list(filter(None, map(cluster_log.event_of, lines)))
        fencings = (cluster_log.FENCING_ASKED, cluster_log.FENCING_CONFIRMED)
        started = {event.subject for event in events if event.kind == cluster_log.STARTED and event.at > off_at}
        pacemaker_at = min((line.at for line in lines if line.at > off_at and "pacemaker" in line.by), default=None)
        back_at = [guest.first_answer_at or 0.0 for guest in seen.guests.values()]
        is_logged = "drbd" in kernel_log or not self._lab.plan.has_kernels
        return seen.replace(
            guests={name: guest.replace(is_start_logged=name in started) for name, guest in seen.guests.items()},
            fenced=tuple(sorted({event.subject for event in events if event.kind in fencings})),
            migrated=tuple(sorted(cluster_log.find_migrated(lines))),
            resynced_kib=cluster_log.count_resynced_kib(kernel_log) if is_logged else None,
            start_s=round(max(back_at) - pacemaker_at, 1) if pacemaker_at and all(back_at) else None,
        )
