"""What the keys of the maps in cluster.yaml name."""

from __future__ import annotations

from kvmha.cluster.description import parsers
from kvmha.cluster.description.yaml_reader import Key

NODE_NAME = Key(noun="a node", parse=parsers.host_name, expects="a host name, with or without its domain")

GUEST_NAME = Key(noun="a guest", parse=parsers.xml_id, expects="a letter or _, then letters, digits, dots, _ and -")

NETWORK_NAME = Key(noun="a bridge or network", parse=parsers.network, expects="one such as br0, br0.20 or default")
