"""The network namespace of guests' copies, with its bridge. The copies have no cards, so nothing is sent in it."""

from __future__ import annotations

import contextlib

from kvmha.policy.networks.network_links import Address
from kvmha.tools.network import netns, rtnetlink
from tests.sim.programs import Exit, NotPlayed, replace
from tests.sim.system_calls import current


class Namespace:
    """One that only its process knows, so that it ends with that."""

    def __init__(self):
        self.links = set()

    @contextlib.contextmanager
    def entered(self):
        process = current.process
        process.namespace = self
        try:
            yield
        finally:
            del process.namespace

    def close(self):
        pass

    def run_ip(self, words):
        if words[:2] != ("link", "add") or words[-4:] != ("type", "bridge", "mcast_snooping", "0"):
            raise NotPlayed(f"ip {' '.join(words)}, in a namespace")
        if words[2] in self.links:
            raise Exit(2, "RTNETLINK answers: File exists")
        self.links.add(words[2])


replace(netns, "Namespace", Namespace)
replace(rtnetlink, "addresses", lambda: (Address(index=1, address=current.process.node.addresses[0], prefix=24),))
