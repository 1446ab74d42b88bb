"""The running cluster: the one way by which a command or a timer reads it, changes it, and waits for it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection
from typing import TypeVar

from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.nodes.access import NodeAccess
from kvmha.tools.pacemaker import cib, crm_mon, crm_resource, crm_simulate, crmadmin, quiet_edit
from kvmha.tools.pacemaker.cib import Cib, Document, Element, node_status
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.pacemaker.pacemaker_errors import ON_A_NODE, no_answer_error

Result = TypeVar("Result")

# ``wait_for_rest`` waits so long for a transition, and for so many in a row. Beside more, two seconds do not count.
TRANSITION_S = 10.0
TRANSITIONS = 3


class LiveCluster:
    """One view of the running cluster: its CIB, and its status by crm_mon.

    Each is queried when it is first used, within ``timeout`` seconds. It then stays as it is, also after an edit, until
    a refresh or a wait; a new view is fresh. What queries the cluster raises CommandError unless it says otherwise.
    """

    def __init__(self, host: Host, document: Document | None = None, *, timeout: float = 30.0) -> None:
        """``document`` stands for the CIB: one that was just queried, or that a dry run predicts."""
        self.host = host
        self._timeout = timeout
        self._here = ""
        self._text = document.text if document else None
        self._document = document
        self._status: ClusterStatus | None = None

    def refresh(self) -> LiveCluster:
        """Forget the CIB and the status, so that their next use queries them again."""
        self._text = self._document = self._status = None
        return self

    def refresh_cib(self) -> Document:
        """Query the CIB alone again."""
        self._document = cib.query_document(self.host, timeout=self._timeout)
        self._text = self._document.text
        return self._document

    def refresh_status(self) -> ClusterStatus:
        """Query the status alone again. The earlier one stays if the cluster does not answer."""
        self._status = crm_mon.query_again(self.host, timeout=self._timeout)
        return self._status

    def require(self, remedy: str = ON_A_NODE) -> LiveCluster:
        """Query the CIB now, at the start of a command. Raises UserError if no cluster answers."""
        try:
            self._text = self.text
        except CommandError as error:
            raise no_answer_error(error, remedy) from None
        return self

    def read(self) -> LiveCluster:
        """Query the CIB and then the status now, so that they are of one moment. Raises UserError too."""
        self._document = self.document
        self.require_status()
        return self

    @property
    def text(self) -> str:
        """The XML of the CIB."""
        if self._text is None:
            self._text = cib.query(self.host, timeout=self._timeout)
        return self._text

    @property
    def document(self) -> Document:
        """The CIB. Raises UserError if it cannot be parsed."""
        if self._document is None:
            self._document = cib.load(self.text)
        return self._document

    @property
    def root(self) -> Element:
        """The tree of the CIB, only to be read."""
        return self.document.root

    @property
    def records(self) -> Cib:
        """The configuration as values."""
        return self.document.records

    @property
    def status(self) -> ClusterStatus:
        """The nodes, the resources and the fencings."""
        return self._status or self.refresh_status()

    def find_status(self) -> ClusterStatus | None:
        """Return the status; None if no cluster runs on this node."""
        self._status = self._status or crm_mon.query(self.host, timeout=self._timeout)
        return self._status

    def try_status(self) -> ClusterStatus | None:
        """Return the status; None if the cluster does not answer, whatever the cause."""
        with contextlib.suppress(CommandError):
            return self.find_status()
        return None

    def require_status(self, remedy: str = "run kvmha on a cluster node, as root") -> ClusterStatus:
        """Return the status at the start of a command. Raises UserError if no cluster runs on this node."""
        status = self.find_status()
        if status is None:
            raise UserError(crm_mon.NO_CLUSTER, remedy)
        return status

    @property
    def here(self) -> str:
        """This node's name in the cluster; the host's own may have a domain."""
        self._here = self._here or own_name(self.host, (node.name for node in (self._status or self.records).nodes))
        return self._here

    @property
    def access(self) -> NodeAccess:
        """The way to run commands on the nodes."""
        return NodeAccess(self.host, self.here)

    def list_online(self, allowed: Collection[str] = ()) -> tuple[str, ...]:
        """Return the online nodes among those that a guest may run on, by default all members."""
        return tuple(
            node.name
            for node in self.status.nodes
            if node.is_online and (node.name in allowed if allowed else node.kind in ("", "member"))
        )

    def is_quiet(self) -> bool:
        """Tell whether nothing migrates, or is about to."""
        return quiet_edit.is_quiet(self.host, self.document)

    def is_at_rest(self) -> bool:
        """Tell whether no action has begun, and the scheduler plans none. Raises UserError too."""
        if node_status.has_pending_action(self.root):
            return False
        with crm_simulate.temporary_folder() as folder:
            graph = crm_simulate.transition(self.host, self.text, folder=folder).graph
        # With a placement strategy even an empty transition has pseudo actions. For cancel, see crm_resource.wait_idle.
        return not any(action.is_real and action.operation != "cancel" for action in graph)

    def has_same_epoch(self, root: Element) -> bool:
        """Tell whether a later CIB, as an edit gets it, still has the configuration of this view."""
        return root.get("epoch") == self.root.get("epoch")

    def edit(self, edit: Callable[[Element], Result], *, timeout: float = 60.0) -> Result:
        """Change the newest CIB in one transaction, and return what ``edit`` has returned for it.

        ``edit`` changes the root in place. It is called again if another writer was first.
        """
        return cib.apply_edit(self.host, edit, timeout=timeout)

    def edit_when_quiet(self, edit: Callable[[Element], object]) -> bool:
        """Make an edit unless something migrates in the CIB that it changes; tell whether nothing is left to do."""
        return quiet_edit.apply_when_quiet(self.host, edit)

    def wait_until(self, condition: Callable[[LiveCluster], Result], timeout: float, interval: float) -> Result | None:
        """Refresh until ``condition`` returns something true, and return that; None after the timeout."""
        for _ in self.host.poll(timeout, interval):
            if result := condition(self.refresh()):
                return result
        return None

    def wait_until_joined(self) -> LiveCluster:
        """Wait until this node has the same CIB as the other members, and take that."""
        self.refresh()._text = cib.query_joined(self.host, timeout=self._timeout)
        return self

    def wait_until_idle(self, *, timeout: float) -> LiveCluster:
        """Wait until the cluster has nothing more to do, for two seconds at least, and refresh."""
        crm_resource.wait_idle(self.host, timeout=timeout)
        return self.refresh()

    def wait_for_rest(self) -> bool:
        """Tell whether the cluster is soon seen at rest after a change. If not, ``wait_until_idle`` is the sure way."""
        with contextlib.suppress(OSError, CommandError, UserError):
            for _ in range(TRANSITIONS):
                if not crmadmin.wait_until_idle(self.host, timeout=TRANSITION_S):
                    break
                if self.refresh().is_at_rest():
                    return True
        return False
