"""A token in a guest's probe is in no output, log or argument, and what stands for it never takes its place."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import stored_description
from tests.sim import clusters
from tests.sim.described import live, unchanged
from tests.sim.files import File
from tests.sim.guests import END
from tests.sim.node import Node
from tests.sim.test_needless_restarts import WEB, find, pass_time
from tests.sim.tools.services import Services

TOKEN = "Sesam7"
PROBE = f"http://{WEB}/{TOKEN}/health?token={TOKEN}"
SHOWN = f"http://{WEB}/..."


@pytest.fixture
def world():
    world = clusters.three_nodes()
    world.part(Services).guests = {WEB: "web1"}
    assert f'probe: "{SHOWN}"' in world.kvmha("n1", f"guest set web1 'service.probe={PROBE}'", rc=0).out
    return world


def test_a_token_is_not_shown_logged_or_in_a_backups_description(world, monkeypatch):
    def note_arguments(node, argv, *more, **options):
        seen.append(" ".join(argv))
        return spawn(node, argv, *more, **options)

    seen = []
    spawn = Node.spawn
    monkeypatch.setattr(Node, "spawn", note_arguments)
    world.skip_time(400)
    lines = ("migrate web1 n3", "cluster show", "backup run web1", "backup restore web1 --as /root/out")
    printed = [world.kvmha("n1", line, rc=0).out for line in (*lines, "backup describe --whole")]
    assert [SHOWN in text for text in printed] == [True, True, False, False, True]
    world.skip_time(400)
    world.guests.allow("web1", END)
    world.part(Services).dead.add(find(world, "web1"))
    pass_time(world, 90)
    printed += [world.kvmha("n1", line).out for line in ("status", "decisions --json", "tasks --json", "log")]
    logged = [f"{text} {fields}" for node in world.nodes.values() for _at, _identifier, text, fields in node.log]
    logged += [line for line in world.story(3000).splitlines() if "monitor web1" in line]
    assert any(SHOWN in text for text in logged)
    files = world.nodes["n1"].files
    decisions = [each.content.decode() for _path, each in files.walk("/var/lib/kvmha/decisions") if type(each) is File]
    stored = [files.read("/root/out/cluster.yaml").decode(), *decisions]
    assert [text for text in (*printed, *logged, *seen, *stored) if TOKEN in text] == []
    assert PROBE in files.read("/root/out/facts.json").decode(), "a restore needs it"


def test_a_hidden_probe_does_not_replace_the_real_one(world):
    shown = world.kvmha("n1", "cluster show", rc=0).out
    world.nodes["n1"].files.put("/root/shown.yaml", shown)
    world.nodes["n1"].files.put("/root/other.yaml", shown.replace(SHOWN, "http://10.77.0.99/..."))
    for line in ("cluster apply /root/other.yaml", f"guest set web1 service.probe={SHOWN}"):
        assert "service.probe: ... stands for a hidden password" in unchanged(world, line, rc=2)
    world.kvmha("n1", "cluster apply /root/shown.yaml", rc=0)
    assert stored_description.read(live(world).records).guests[-1].service.probe == PROBE
    world.kvmha("n1", "guest set web1 service.timeout=40", rc=0)
    assert live(world).records.resource("web1").params["service_probe"] == PROBE
