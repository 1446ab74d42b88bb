"""No definition that kvmha writes has a screen that listens."""

from __future__ import annotations

import pytest

from kvmha.tools.domain import foreign_definition, new_machine, parse_tree, screens

DOMAIN = "<domain type='kvm'><name>web1</name><os><type>hvm</type></os><devices>{}</devices></domain>"

OPEN = (
    "<graphics type='vnc'/>",
    '<graphics type="vnc" port="-1" websocket="5700" passwd=""/>',
    "<graphics type='vnc' port='5901' autoport='no' listen='::'> <listen type='address' address='::'/> </graphics>",
    "<graphics type='vnc' autoport='yes'><listen type='network' network='default'/></graphics>",
    "<graphics type='spice' autoport='yes' defaultMode='secure'><channel name='main' mode='secure'/></graphics>",
    "<graphics type='spice' port='5902' tlsPort='5903'/><graphics type='vnc'><listen type='none'/></graphics>",
)
NOT_OPEN = (
    "<graphics type='vnc' passwd='example'/>",
    "<graphics type='vnc' socket='/run/web1.vnc'/>",
    "<graphics type='vnc'><listen type='socket'/></graphics>",
    "<graphics type='spice'><listen type='none'/></graphics>",
)
WRITERS = {
    "clone": lambda xml: new_machine.as_clone(xml, "web2"),
    "restore without trust": lambda xml: foreign_definition.keep_allowed(xml)[0],
}


@pytest.mark.parametrize("screen", [*OPEN, *NOT_OPEN, "<graphics type='egl-headless'/>", ""])
def test_a_port_without_a_password_is_found(screen):
    assert bool(screens.find_open_screens(DOMAIN.format(screen))) == (screen in OPEN)


def test_only_the_loopback_is_local():
    local = [screens.is_local(screens.list_open_screens(DOMAIN.format(screen))[0]) for screen in OPEN]
    assert local == [True, True, False, False, True, True]


@pytest.mark.parametrize("writer", WRITERS)
@pytest.mark.parametrize("screen", [*OPEN, *NOT_OPEN])
def test_a_copy_does_not_listen_and_has_vnc_for_the_console(writer, screen):
    written = parse_tree(WRITERS[writer](DOMAIN.format(screen))).findall("devices/graphics")
    assert [each.get("type") for each in written].count("vnc") == 1
    for each in written:
        assert each.attrib.keys() <= {"type", "passwd"}
        assert [(child.tag, child.attrib) for child in each] == [("listen", {"type": "none"})]
    assert ("example" in screen) == (written[0].get("passwd") == "example")


def test_spice_with_opengl_gets_no_vnc():
    xml = screens.without_listeners(DOMAIN.format("<graphics type='spice'><gl enable='yes'/></graphics>"))
    assert ("vnc" in xml, screens.find_open_screens(xml)) == (False, ())
