"""A guest whose devices one command changes: what it has in its definition, and what it has in QEMU."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterator
from xml.etree.ElementTree import Element

from kvmha.actions.admission import definition, libvirt_access, safety
from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.actions.guest_config import change, live_description
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.claims import CONTROL
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import addresses, disk_elements, error_policy
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.libvirt.device_changes import DeviceChanges
from kvmha.tools.libvirt.disk_changes import CHANGE_LIMIT, NO_SLOT
from kvmha.tools.pacemaker import node_clocks
from kvmha.tools.pacemaker.cib import Element as CibElement
from kvmha.tools.pacemaker.cib import kept_stopped, move_constraint

NO_FREE_SLOT = "the running guest has no free PCI slot"


class GuestLibvirt(DeviceChanges, GuestBackup):
    """The calls of libvirt that change a running guest."""


class LiveGuest:
    """The guest as the cluster and its libvirt showed it last. Raises UserError if it cannot be changed now."""

    def __init__(self, host: Host, name: str, options: ChangeOptions, operation: Operation) -> None:
        self.host = host
        self.name = name
        self.options = options
        self.operation = operation
        self.read()

    def read(self) -> None:
        """Ask the cluster and libvirt again."""
        host = self.host
        name = self.name
        self.live = LiveCluster(host).require()
        self.operation.check_unfinished(self.live.document)
        self.store = GuestStore(self.live, self.options)
        self.cluster = self.store.described or live_description.describe(host, self.live.records)
        self.xml = change.read_kept_text(self.live.document, name)
        self.params = change.find_guest(self.live.records, name).params
        parsed = definition.parse(self.xml, name)
        self.identity = GuestIdentity(name=parsed.name, uuid=parsed.uuid)
        self.node = self._find_node()
        """Where the guest runs; empty if it is stopped."""
        uri = libvirt_access.node_uri(host, self.params, self.node) if self.node else libvirt_access.LIBVIRT_URI
        self.libvirt = GuestLibvirt(host, uri, lambda: CHANGE_LIMIT)
        try:
            self.running_xml = self.libvirt.query_running(self.identity) if self.node else ""
        except CommandError as error:
            raise UserError(about(name, f"{self.node}: {error}")) from None

    def _find_node(self) -> str:
        """Return where the guest runs. Raises UserError unless the cluster knows that, and leaves it so."""
        seen = self.live.status.resource(self.name)
        root = self.live.root
        if seen is None or not seen.is_managed:
            problem = "the cluster does not manage it, and may not know where it runs (end the maintenance first)"
        elif seen.pending not in ("", "Monitoring"):
            problem = f"is {seen.pending.lower()} (wait for the end of that)"
        elif seen.is_failed or len(seen.nodes) > 1:
            problem = with_remedy("has failed", "see " + advise("kvmha status"))
        elif move_constraint.moving_until(root, self.name) > node_clocks.read_latest(self.host):
            problem = "is being migrated (wait for the end of that)"
        elif seen.nodes and kept_stopped.is_at_other_site(root, self.name):
            problem = "has left for another site, and still runs here (wait for its stop)"
        else:
            return seen.nodes[0] if seen.nodes else ""
        raise UserError(about(self.name, problem))

    @property
    def allowed_nodes(self) -> tuple[str, ...]:
        """The nodes that may run the guest, by its own constraints and by the replicas of its disks."""
        described = live_description.with_live_guests(self.cluster.replace(guests=()), self.live.records)
        guest = next((guest for guest in described.guests if guest.name == self.name), None)
        nodes = guest.nodes if guest is not None and guest.nodes else tuple(node.name for node in self.cluster.nodes)
        for resource in self.cluster.drbd:
            if guest is not None and resource.name in guest.disks and resource.nodes:
                nodes = tuple(node for node in nodes if node in (*resource.nodes, *resource.diskless))
        return nodes

    def find_saved_state(self) -> list[str]:
        """Return the objection to a stopped guest that may go on from its saved memory, with its old devices."""
        if self.node or not self.params.get("snapshot"):
            return []
        return [f"{self.name}: may resume from its saved memory, which still has the old devices (start it first)"]

    def plug(self, device: Element, open_device: Callable[[Callable[[], None]], None] = lambda call: call()) -> str:
        """Plug a device of the definition in at its address; return why it has to wait for the next start.

        ``open_device`` makes the call that it is given. Raises LibvirtError.
        """
        devices = addresses.plan_plugging(self.xml, device, self.running_xml)
        if devices is None:
            return NO_FREE_SLOT
        *controllers, text = (disk_elements.format_element(error_policy.device_with_stop(each)) for each in devices)
        try:
            for controller in controllers:
                self.libvirt.attach(self.identity, controller)
            open_device(lambda: self.libvirt.attach(self.identity, text))
        except LibvirtError as error:
            if NO_SLOT not in str(error):
                raise
            return NO_FREE_SLOT
        return ""

    def store_devices(self, xml: str, objections: Collection[str] = (), *also: Callable[[CibElement], None]) -> bool:
        """Check and store a definition with other devices, and read the guest again; tell whether it has changed."""
        planned = self.store.plan_update(self.name, xml, source=self.name).replace(also=also)
        is_changed = self.store.check(planned, objections=[*objections, *self.find_saved_state()])
        if is_changed:
            self.store.report_definition(planned)
        if is_changed and self.operation.proceed(by_transaction=True):
            self.store.write(planned)
            # A node that is cut off must not give the guest what the others will forget.
            safety.confirm_majority(self.host)
            self.read()
        elif is_changed:
            self.xml = planned.stored.xml
        return is_changed

    def report_waiting(self, what: str, obstacle: str) -> None:
        """Report a change that the running guest does not get."""
        restart = advise(f"kvmha guest restart {self.name}")
        self.options.report(with_remedy(f"{self.name}: {what} from its next start on: {obstacle}", restart))


@contextlib.contextmanager
def claim_devices(host: Host, name: str, options: ChangeOptions, *words: str) -> Iterator[LiveGuest]:
    """Give a guest within the frame of a command that changes none of its disks. Raises UserError."""
    details = " ".join(filter(None, words))
    with operate(
        host, options.command, name, kind=CONTROL, details=details, is_dry_run=options.is_dry_run
    ) as operation:
        yield LiveGuest(host, name, options, operation)
