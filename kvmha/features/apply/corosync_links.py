"""Give a running corosync other links, one reload for each step.

A reload adds and removes links, and refuses another address on a link that stays (check_things_have_not_changed in
exec/totemconfig.c of 3.1.7 and 3.1.9). So a link is removed, and then added anew. Link 0 is no exception: Pacemaker and
corosync-qdevice know a node by its name and id.

Invariant: each step keeps a link that is connected between all nodes. So a node that boots with the file of the step
before, or after, still joins.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kvmha.features.apply import new_cluster_by_ssh as by_ssh
from kvmha.features.apply.apply_plan import WantedCluster
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.host_preparation import HostPreparation
from kvmha.policy.networks.network_links import normalize_address
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy
from kvmha.tools.corosync import corosync_cfgtool, corosync_conf, corosync_edits

Links = Mapping[int, Mapping[str, str]]
"""By the number of a link, the address of each node."""

CONNECT_TIMEOUT_S = 60.0

SEE_LINKS = "see " + advise(corosync_cfgtool.ARGV)


class RunningLinks(Record):
    """The links that corosync has on all nodes."""

    links: Links
    dead: frozenset[int]
    """Those that are not connected between all nodes."""


def plan_steps(running: RunningLinks, wanted: Links) -> Iterator[tuple[str, Links]]:
    """Yield each step, with the links after it. At least one of the running links must be connected."""
    links = dict(running.links)
    # A dead link is the first to go, as it would carry nothing while another one is away.
    outdated = sorted((each for each in links if links[each] != wanted.get(each)), reverse=True)
    for number in (each for each in outdated if each in running.dead):
        del links[number]
        yield f"remove the dead link {number} from corosync", dict(links)
    while links != wanted:
        missing = [number for number in wanted if number not in links]
        outdated = [number for number in links if links[number] != wanted.get(number)]
        if missing:
            links[missing[0]] = wanted[missing[0]]
            yield f"add link {missing[0]} to corosync: {', '.join(wanted[missing[0]].values())}", dict(links)
        elif len(links) == 1:
            # The same addresses, on the next port.
            links[1] = wanted[0]
            yield "add link 1 to corosync, to stand in for link 0", dict(links)
        else:
            # Links that are no longer described go last.
            number = max(outdated, key=lambda each: (each in wanted, each))
            del links[number]
            yield f"remove link {number} from corosync", dict(links)


class LinkChange:
    """From the links that corosync runs with to the described ones. Methods raise ApplyError, CommandError."""

    def __init__(self, hosts: HostPreparation, wanted: WantedCluster) -> None:
        self._hosts = hosts
        self._conf = hosts.surveys[hosts.shell.here].conf
        self._wanted_conf = wanted.corosync
        nodes = wanted.description.nodes
        self._wanted: Links = {
            number: {node.name: normalize_address(node.addresses[number]) for node in nodes}
            for number in range(len(nodes[0].addresses))
        }

    def find_errors(self) -> Iterator[str]:
        """Yield why the links cannot be changed now."""
        transport = corosync_conf.parse(self._conf).section("totem").value("transport", "knet")
        if transport != "knet":
            yield f"corosync.conf: the transport {transport} has one link (change it while the cluster is stopped)"
            return
        running = self._query()
        if not running.links.keys() - running.dead:
            yield with_remedy("no link of corosync is connected between all nodes", SEE_LINKS)
        for number in sorted(each for each in running.dead if running.links[each] == self._wanted.get(each)):
            yield _describe_dead(number, "mend it first, or give it other addresses")

    def run(self) -> None:
        """Take the steps. A run that was killed may have left the nodes with different files, so these come first."""
        running = self._query()
        before = running.links
        given_up = [(each, before[each]) for each in running.dead if before[each] != self._wanted.get(each)]
        if not self._hosts.options.is_dry_run:
            self._load(before)
        for step, links in plan_steps(running, self._wanted):
            if self._hosts.announce(step):
                needed = {number: link for number, link in links.items() if (number, link) not in given_up}
                self._wait_until_connected({number: needed[number] for number in needed if number in before})
                self._load(links)
                self._wait_until_connected(needed)
                before = links

    def _query(self) -> RunningLinks:
        shell = self._hosts.shell

        def query(node: str) -> dict[int, corosync_cfgtool.LinkStatus]:
            links = corosync_cfgtool.query(shell.access.host_of(node), timeout=shell.timeout_s)
            return {int(link.number): link for link in links}

        seen = shell.on_each(shell.names, query)
        numbers = [number for number in seen[shell.here] if all(number in links for links in seen.values())]
        return RunningLinks(
            links={
                number: {node: normalize_address(seen[node][number].address) for node in seen} for number in numbers
            },
            dead=frozenset(number for number in numbers if any(links[number].is_faulty for links in seen.values())),
        )

    def _wait_until_connected(self, links: Links) -> None:
        lacking = []
        for _ in self._hosts.shell.host.poll(CONNECT_TIMEOUT_S * self._hosts.description.timing.patience, 0.5):
            running = self._query()
            lacking = [each for each in links if each in running.dead or running.links.get(each) != links[each]]
            if not lacking:
                return
        raise ApplyError(_describe_dead(lacking[0], "mend it and run this again, or apply the old cluster.yaml"))

    def _load(self, links: Links) -> None:
        """Have all nodes run with these links. One that comes back keeps the options that it had."""
        text = corosync_edits.replace_addresses(self._conf, links)
        described = corosync_conf.parse(self._wanted_conf).section("totem").all("interface")[0]
        for number in links.keys() - corosync_conf.list_link_numbers(self._conf):
            options = {key: value for key, value in described.values if key != "linknumber"}
            text = corosync_edits.replace_link(text, str(number), options)
        load_everywhere(self._hosts, text)


def load_everywhere(hosts: HostPreparation, text: str) -> None:
    """Give all nodes this corosync.conf, and have corosync reload it. Raises ApplyError, UserError."""
    hosts.run_on(hosts.shell.names, by_ssh.WRITE_CONF, given=text)
    hosts.surveys = {node: survey.replace(conf=text) for node, survey in hosts.surveys.items()}
    by_ssh.reload_corosync(hosts.shell.host)


def _describe_dead(number: int, remedy: str) -> str:
    return with_remedy(f"corosync's link {number} is not connected between all nodes", SEE_LINKS, remedy)
