"""libvirt's hook removes bitmaps only from images that no other node has open."""

from __future__ import annotations

from kvmha.resources.virtual_domain.disks import snapshot_revert
from kvmha.tools.libvirt import hook
from tests.fakes import FakeHost

XML = """\
<domain><name>web1</name><devices><disk type='file'><driver type='qcow2'/><source file='/srv/web1.qcow2'/>
<target dev='vda'/></disk></devices></domain>"""


def test_no_image_of_a_guest_that_arrives_is_opened(monkeypatch):
    host = FakeHost()
    host.write(f"{hook.SNAPSHOTS}/web1/before.xml", "")
    opened = []

    def refuse(_host, path, **_how):
        opened.append(path)
        raise OSError

    monkeypatch.setattr(snapshot_revert, "launcher_for", refuse)
    snapshot_revert.note_arrival(host, "web1")
    snapshot_revert.remove_bitmaps(host, "web1", XML)
    assert opened == []
    snapshot_revert.remove_bitmaps(host, "web1", XML)
    assert opened == ["/srv/web1.qcow2"]
