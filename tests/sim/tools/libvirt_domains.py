"""The binding's calls on a domain that is there: its state, metadata, pause and end, and libvirt_qemu."""

from __future__ import annotations

import errno
import json
import signal
from types import SimpleNamespace

from kvmha.tools.libvirt.states import JOBS, REASONS, STATES
from tests.sim import programs
from tests.sim.programs import NotPlayed
from tests.sim.system_calls import current
from tests.sim.tools import libvirt_xml
from tests.sim.tools.libvirt import VIR, answer, call, virConnect, virDomain
from tests.sim.tools.libvirt_constants import libvirtError
from tests.sim.tools.libvirtd import not_running
from tests.sim.tools.qemu import DRAIN, OF_DISKS

AGENT_SHUTDOWN_S = 60.0

TERM_S = 10.0
KILL_S = 30.0
"""For how long a destroy waits after each of its two signals."""

# ------------------------------------------------------- questions on a domain


@call(virDomain)
def state(domain):
    return [STATES.index(domain.state), REASONS[domain.state].index(domain.reason)]


@call(virDomain)
def info(domain):
    definition = domain.definition
    cpus = domain.definition.find("vcpu")
    memory = [int(definition.findtext(tag)) for tag in ("memory", "currentMemory")]
    busy_ns = int((domain.world.clock - domain.qemu.process.started_at) * 1e7) if domain.qemu else 0
    return [state(domain)[0], *memory, int(cpus.get("current", cpus.text)), busy_ns]


answer(
    virDomain,
    isActive=lambda domain: int(domain.qemu is not None),
    isPersistent=lambda domain: int(domain.config is not None),
    autostart=lambda domain: int(domain.node.files.find(domain.autostart_path) is not None),
    hasManagedSaveImage=lambda _domain, _flags: 0,
    snapshotNum=lambda _domain, _flags: 0,
    snapshotListNames=lambda _domain, _flags: [],
    diskErrors=lambda domain: {
        target: VIR.DOMAIN_DISK_ERROR_NO_SPACE if number == errno.ENOSPC else VIR.DOMAIN_DISK_ERROR_UNSPEC
        for target, number in domain.wait_for_monitor(OF_DISKS).failed_disks.items()
    },
)


@call(virDomain)
def controlInfo(domain):
    asked_at = domain.running().asked_at
    return [VIR.DOMAIN_CONTROL_OCCUPIED, 0, int((domain.world.clock - asked_at) * 1000)] if asked_at else [0, 0, 0]


@call(virDomain)
def XMLDesc(domain, flags=0):
    is_inactive = bool(flags & VIR.DOMAIN_XML_INACTIVE)
    return libvirt_xml.format_domain(
        domain.config if is_inactive and domain.config is not None else domain.definition,
        is_secure=flags & VIR.DOMAIN_XML_SECURE,
        is_inactive=is_inactive,
        is_migratable=flags & VIR.DOMAIN_XML_MIGRATABLE,
    )


@call(virDomain)
def jobStats(domain, flags=0):
    job = domain.running().job and domain.wait_for_monitor().job
    if flags & VIR.DOMAIN_JOB_STATS_COMPLETED:
        return domain.completed_job or {"type": 0}
    if job is None:
        return {"type": 0}
    return {"type": 2, "operation": JOBS.index(job.operation), **getattr(job, "count", dict)()}


@call(virConnect)
def domainListGetStats(connection, handles, kinds, _flags):
    domains = [(handle, connection.daemon.domains.get(handle.UUIDString())) for handle in handles]
    for _handle, domain in domains:
        if domain and domain.qemu and kinds == VIR.DOMAIN_STATS_IOTHREAD:
            domain.wait_for_monitor()
    return [(handle, _count(domain)) for handle, domain in domains if domain]


def _count(domain):
    _state, most_kib, now_kib, cpus, busy_ns = info(domain)
    stats = dict(zip(("state.state", "state.reason"), state(domain)))
    stats |= {"balloon.current": now_kib, "balloon.maximum": most_kib, "vcpu.current": cpus, "vcpu.maximum": cpus}
    if domain.qemu:
        stats |= {"cpu.time": busy_ns, "balloon.rss": now_kib, "block.count": len(domain.qemu.disks), "net.count": 0}
        stats |= {f"vcpu.{number}.state": 1 for number in range(cpus)}
        for number, (target, disk) in enumerate(domain.qemu.disks.items()):
            stats |= {f"block.{number}.name": target, f"block.{number}.capacity": disk.image.size}
    if domain.qemu and domain.dirty_rate_at is not None:
        stats |= {"dirtyrate.calc_status": 2, "dirtyrate.calc_start_time": domain.dirty_rate_at}
        stats["dirtyrate.megabytes_per_second"] = 0
    return stats


@call(virDomain)
def startDirtyRateCalc(domain, _seconds, _flags):
    domain.dirty_rate_at = domain.running() and int(domain.node.host.now())
    return 0


def _find_metadata(definition, uri):
    return next((each for each in definition.findall("metadata/*") if uri in each.attrib.values()), None)


@call(virDomain)
def metadata(domain, _kind, uri, _flags):
    element = _find_metadata(domain.running().definition, uri)
    if element is None:
        raise libvirtError("NO_DOMAIN_METADATA", "Requested metadata element is not present", "DOMAIN")
    bare = libvirt_xml.parse(libvirt_xml.write(element))
    bare.tag, bare.attrib = bare.tag.partition(":")[2], {name: value for name, value in bare.items() if value != uri}
    return libvirt_xml.write(bare, quote='"').strip()


# ---------------------------------------------------- changes of a running one


@call(virDomain, step=True)
def setMetadata(domain, _kind, xml, key, uri, _flags):
    definition = domain.wait_for_job(asks_qemu=False).definition
    holder = libvirt_xml.ensure(definition, "metadata")
    old = _find_metadata(definition, uri)
    if old is not None:
        holder.remove(old)
    if xml:
        element = libvirt_xml.parse(xml)
        element.tag = f"{key}:{element.tag}"
        element.attrib = {f"xmlns:{key}": uri, **element.attrib}
        holder.append(element)
    definition.remove(holder)
    if len(holder):
        definition.insert(2, holder)
    domain.write_status()
    return 0


@call(virDomain, step=True)
def setLifecycleAction(domain, event, action, _flags):
    definition = domain.wait_for_job(asks_qemu=False).definition
    definition.find(list(libvirt_xml.EVENTS)[event]).text = ("destroy", "restart")[action]
    domain.write_status()
    return 0


@call(virDomain, step=True)
def suspend(domain):
    qemu = domain.wait_for_job(("backup", "migration out"))
    if domain.state != "paused":
        domain.wait_for_monitor(DRAIN).pause()
        domain.set_state("paused", "migration" if qemu.job and qemu.job.operation == "migration out" else "user")
    return 0


@call(virDomain, step=True)
def resume(domain):
    domain.wait_for_job()
    if domain.state == "running":
        raise libvirtError("OPERATION_INVALID", "domain is already running")
    domain.resume()
    return 0


def _reach_agent(qemu):
    if not qemu.has_agent:
        raise libvirtError("AGENT_UNRESPONSIVE", "QEMU guest agent is not connected")
    return qemu


def _request_shutdown(domain, flags, *, reboots):
    if flags > VIR.DOMAIN_SHUTDOWN_GUEST_AGENT:
        raise NotPlayed(f"a shutdown with the flags {flags:#x}")
    qemu = domain.qemu and domain.wait_for_job()
    if domain.state != "running":
        raise not_running("QEMU")
    domain.reboots = reboots
    if flags == VIR.DOMAIN_SHUTDOWN_GUEST_AGENT:
        _reach_agent(qemu).shut_down()
        domain.world.wait_until(lambda: not qemu.is_live, AGENT_SHUTDOWN_S)
    else:
        qemu.press_power_button()
    return 0


@call(virDomain, step=True)
def shutdownFlags(domain, flags):
    return _request_shutdown(domain, flags, reboots=False)


@call(virDomain, step=True)
def reboot(domain, flags):
    return _request_shutdown(domain, flags, reboots=True)


@call(virDomain, step=True)
def destroy(domain):
    """libvirt 9.0 forgets a QEMU that outlives its signals, unless a question to that still has the lock."""
    qemu = domain.running()
    qemu.quit("destroyed")
    if qemu.process.is_alive:
        domain.world.after(TERM_S, qemu.process.send_signal, signal.SIGKILL)
    if not domain.world.wait_until(lambda: not qemu.process.is_alive, TERM_S + KILL_S):
        domain.wait_for_lock()
        domain.world.wait_until(lambda: not qemu.process.is_alive, TERM_S + KILL_S)
        qemu.end_reason = "destroyed"
        domain.qemu_ended(qemu)
    return 0


@call(virDomain, step=True)
def abortJob(domain):
    job = domain.running().job and domain.wait_for_monitor().job
    if job is None:
        raise libvirtError("OPERATION_INVALID", "no job is active on the domain")
    job.abort()
    return 0


# --------------------------------------------------------------- libvirt_qemu


@call(virDomain)
def ask_monitor(domain, request):
    return domain.wait_for_monitor().ask_monitor(request)


@call(virDomain)
def ask_agent(domain, request, timeout):
    if domain.state != "running":
        raise not_running("QEMU")
    reply = _reach_agent(domain.qemu).ask_agent(request)
    domain.write_status()
    if reply is None:
        domain.world.sleep(timeout)
        raise libvirtError("AGENT_UNRESPONSIVE", "Guest agent not available for now")
    return reply


def _pass_on(handle, request, ask, *arguments):
    name = json.loads(request)["execute"]
    if not name.startswith(("query-", "guest-ping", "guest-get-")):
        handle.connection.step(f"{name} {handle.label}")
    return ask(request, *arguments)


def _register_listener(_connection, handle, _event, callback, _opaque, _flags):
    qemu = handle.resolve().running()
    current.process.listener = SimpleNamespace(handle=handle, qemu=qemu, callback=callback, heard=len(qemu.events))
    # A world that still names the ended process could not be stored with its callback.
    current.process.on_end.append(lambda process: vars(process).pop("listener", None))


programs.library(
    "libvirt_qemu",
    SimpleNamespace(
        qemuMonitorCommand=lambda handle, request, _flags: _pass_on(handle, request, handle.ask_monitor),
        qemuAgentCommand=lambda handle, request, timeout, _flags: _pass_on(handle, request, handle.ask_agent, timeout),
        qemuMonitorEventRegister=_register_listener,
    ),
)
