"""ocf:kvmha:FloatingIP, an address that moves with a service.

On one node the address is in one of these states, which the monitor reports:

    absent     no link has it                                              7
    usable     it is on its link, once                                     0, or 190 with a remark
    cut off    its link or gateway is lost                                 190 for link_grace, then as the parameter
                                                                           on_link_down or on_gateway_down says
    wrong      it is on another link, is there twice, or is a duplicate    1

``start`` looks for another owner, adds the address, waits while it is *tentative* (IPv6's duplicate address detection),
and announces it. ``stop`` removes it from every link.

Invariant: stop and monitor look for the address on every link and need neither a route nor a link's name; "not running"
and a successful stop mean that the kernel has been asked and no link has the address. The address comes from the
parameters, or, if the cluster has lost them, from the state file that was written before the address was added.
"""

from __future__ import annotations

from kvmha.ocf import codes, state_file
from kvmha.ocf.agent import Agent, OcfError
from kvmha.ocf.spec import Action
from kvmha.policy.networks.network_links import is_link_local, split_zone
from kvmha.resources.floating_ip import monitor
from kvmha.resources.floating_ip.params import PARAMS
from kvmha.tools.network import rtnetlink

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.networks.network_links import Address, Link

LOOPBACK_INDEX = 1
"""The index of the loopback link in every network namespace (LOOPBACK_IFINDEX in net/flow.h)."""


class FloatingIP(Agent):
    """The agent: a table, and one method for each action."""

    name = "FloatingIP"
    shortdesc = "Manages an IPv4 or IPv6 address that moves between nodes"
    longdesc = """
    Configures an IPv4 or IPv6 address on one node and announces it to the neighbours, so that clients
    reach the node where the service is.

    Stop and monitor find the address on whatever link it is, without a route and without the link's name; stop
    succeeds only when no link of the node carries the address any more. Start does not take an address that another
    machine has, and the monitor looks at the carrier of the very links that the address depends on.
    """
    params = PARAMS
    actions = (
        Action(name="start", timeout=20),
        Action(name="stop", timeout=20),
        Action(name="monitor", timeout=20, interval=10, depth=0),
        Action(name="monitor", timeout=20, interval=60, depth=10),
        Action(name="reload-agent", timeout=20),
        Action(name="validate-all", timeout=10),
        Action(name="meta-data", timeout=5),
    )

    # ----------------------------------------------------------------- actions

    def validation_errors(self) -> list[str]:
        """Return error messages about parameters that the rows of the table cannot check alone."""
        from kvmha.resources.floating_ip import validation

        return validation.parameter_errors(self)

    def validate_all(self) -> int:
        """Check at level 20 that this node has a link for the address, unless another resource may bring it."""
        if self.env.check_level >= 20 and self.env.meta.get("kvmha_awaited") != "/":
            from kvmha.resources.floating_ip import start

            if self.namespace and not self.enter_namespace(self.namespace):
                raise OcfError(codes.ERR_GENERIC, f"no such network namespace: {self.namespace}")
            start.choose_link(self, self.ip)
        return codes.SUCCESS

    def monitor(self) -> int:
        """Return whether the address is configured here, on the right link, and can be reached."""
        ip = self.ip
        if self.namespace and not self.enter_namespace(self.namespace):
            return codes.NOT_RUNNING
        return monitor.monitor_address(self, ip)

    def start(self) -> int:
        """Configure the address, unless another machine has it, and announce it."""
        from kvmha.resources.floating_ip import start

        if self.namespace and not self.enter_namespace(self.namespace):
            raise OcfError(codes.ERR_GENERIC, f"no such network namespace: {self.namespace}")
        return start.start_address(self)

    def stop(self) -> int:
        """Remove the address from every link, and check that it is gone."""
        from kvmha.resources.floating_ip import stop

        ips = [ip for ip in (self.ip, self.earlier_ip()) if ip]
        if not self.namespace:
            stop.remove_addresses(self, ips)
        for name in (self.namespace, self.earlier_namespace()):
            for path in self.paths_to(name):
                self.enter(path)
                stop.remove_addresses(self, ips)
        self.remove_record()
        return codes.SUCCESS

    # ------------------------------------------------------------ what and where

    @property
    def ip(self) -> str:
        """The address: the parameter, or without one what was recorded at start."""
        ip = split_zone(str(self.param("ip")))[0] or self.read_record().get("ip", "")
        if not ip:
            raise OcfError(codes.ERR_CONFIGURED, "ip is not set")
        return ip

    @property
    def nic(self) -> str:
        """The link's name from the parameters: nic, or the part after % (``fe80::1%br0``)."""
        return str(self.param("nic")) or split_zone(str(self.param("ip")))[1]

    def earlier_ip(self) -> str:
        """Return the address that this resource started here before its parameter changed, or nothing.

        Calls by hand without an instance name share one state file, and may mean different addresses.
        """
        recorded_ip = self.read_record().get("ip", "")
        is_other = rtnetlink.pack_address(recorded_ip) != rtnetlink.pack_address(self.ip)
        return recorded_ip if recorded_ip and is_other and self.env.instance != "default" else ""

    def places(self, ip: str) -> tuple[Address, ...]:
        """Return every link address on this node that is in service for an IP."""
        places = rtnetlink.places(ip)
        if places and is_link_local(rtnetlink.pack_address(ip)):
            # The same address on another link is another one, such as a gateway fe80::1 in each VLAN or container.
            links = self._links_of(ip)
            places = places if links is None else tuple(place for place in places if place.index in links)
        return tuple(place for place in places if not self.is_parked(place)) if self.param("lvs_support") else places

    def _links_of(self, ip: str) -> tuple[int, ...] | None:
        """Return the numbers of the links on which a link-local address belongs to this resource; None for any link.

        A link that was renamed after the start is still the one on which the address was started.
        """
        record = self.read_record()
        nic = self.nic or ("" if self.param("ip") else record.get("nic", ""))
        is_same_nic = record.get("nic", "") == nic
        # Calls by hand without an instance name share one state file; and each namespace numbers its own links.
        is_ours = (is_same_nic or self.env.instance != "default") and record.get("namespace", "") == self.namespace
        if (
            is_ours
            and record.get("index")
            and rtnetlink.pack_address(record.get("ip", "")) == rtnetlink.pack_address(ip)
        ):
            started_link = rtnetlink.link(int(record["index"]))
        else:
            started_link = None
        if started_link is None and not nic and ":" not in ip:
            return None
        named_link = rtnetlink.link_named(nic) if nic and not (started_link and is_same_nic) else None
        return tuple(link.index for link in (started_link, named_link) if link is not None)

    def is_parked(self, place: Address) -> bool:
        """Tell whether an address is on lo as a stopped one is for LVS direct routing."""
        return bool(self.param("lvs_support")) and place.index == LOOPBACK_INDEX and place.prefix == 32

    def read_link(self, index: int) -> Link:
        """Return a link by its number. Raises OcfError if it has just gone."""
        link = rtnetlink.link(index)
        if link is None:
            raise OcfError(codes.ERR_GENERIC, f"link {index}: gone")
        return link

    @property
    def namespace(self) -> str:
        """The network namespace: the parameter, or, if the address is not given either, what was recorded at start."""
        return str(self.param("network_namespace")) or (
            "" if self.param("ip") else self.read_record().get("namespace", "")
        )

    def earlier_namespace(self) -> str:
        """Return the namespace in which this resource started the address before its parameter changed, or nothing."""
        recorded_name = self.read_record().get("namespace", "")
        return recorded_name if recorded_name != self.namespace and self.env.instance != "default" else ""

    def paths_to(self, name: str) -> list[str]:
        """Return every path to a namespace; none if it does not exist or has no name."""
        from kvmha.resources.floating_ip import namespace

        return namespace.find_paths(self, name) if name else []

    def enter(self, path: str) -> None:
        """Enter a namespace with this process and all that it starts. Raises OSError."""
        from kvmha.tools.network import netns

        netns.enter(path)

    def enter_namespace(self, name: str) -> bool:
        """Enter a namespace by its name; tell whether it exists."""
        paths = self.paths_to(name)
        if paths:
            self.enter(paths[0])
        return bool(paths)

    # --------------------------------------------------------------- remembered

    def read_record(self) -> dict[str, str]:
        """Return the values in the resource's state file; empty if it has started nothing."""
        return state_file.read(self.host, self.name, self.env.instance)

    def describe_place(self, link: Link) -> dict[str, str]:
        """Return the values for the state file by which an action without parameters finds the address."""
        place = {"ip": self.ip, "nic": self.nic, "link": link.name, "index": str(link.index)}
        if self.namespace:
            from kvmha.tools.network import netns

            place.update(namespace=self.namespace, namespace_id=netns.identity("/proc/self/ns/net"))
        return place

    def update_record(self, **values: str) -> None:
        """Change values in the state file; an empty value is removed. The address is found without the file too."""
        try:
            state_file.write(self.host, self.name, self.env.instance, {**self.read_record(), **values})
        except OSError as error:
            self.report.log(f"cannot write its state file: {error}", warning=True)

    def remove_record(self) -> None:
        """Remove the state file."""
        state_file.discard(self.host, self.name, self.env.instance)
