"""What the comparisons with the shell agents need."""

from __future__ import annotations

import os

import pytest

from kvmha.features.adopt.differences import DIFFERENCES
from tests import private_libvirt
from tests.shell_agents.comparison import path_of


@pytest.fixture(scope="module", autouse=True)
def _installed():
    if reason := private_libvirt.missing():
        pytest.skip(reason)
    if missing := [agent for agent in DIFFERENCES if not os.path.exists(path_of(agent))]:
        pytest.skip(f"not installed: {', '.join(missing)} (apt install resource-agents drbd-utils)")
