"""The files that a start needs are found by their kind, in whichever element."""

from __future__ import annotations

import pytest

from kvmha.tools.domain.disks import Secret
from kvmha.tools.domain.start_needs import parse_start_needs


def needs(text):
    return parse_start_needs(f"<domain xmlns:q='http://libvirt.org/schemas/domain/qemu/1.0'>{text}</domain>")


def device(text):
    return f"<devices>{text}</devices>"


def arguments(*words):
    return f"<q:commandline>{''.join(f'<q:arg value={word!r}/>' for word in words)}</q:commandline>"


@pytest.mark.parametrize(
    "text",
    [
        "<sysinfo type='fwcfg'><entry name='opt/a' file='/a'/></sysinfo>",
        "<os><acpi><table type='slic'>/a</table></acpi></os>",
        "<os><shim>/a</shim></os>",
        device("<interface><rom file='/a'/></interface>"),
        device("<interface><script path='/a'/></interface>"),
        device("<serial type='dev'><source path='/a'/></serial>"),
        device("<rng><backend model='random'>/a</backend></rng>"),
        device("<filesystem type='file'><source file='/a'/><target dir='/b'/></filesystem>"),
        device("<disk type='network'><source protocol='rbd' name='b'><config file='/a'/></source></disk>"),
        device("<not-invented-yet place='/a'/>"),
        arguments("-fw_cfg", "name=opt/a,file=/a"),
        arguments("-drive", "file=/a,if=none"),
        arguments("-blockdev", '{"driver":"file","filename":"/a"}'),
        arguments("-bios", "/a"),
    ],
)
def test_a_file_of_the_host_is_needed(text):
    assert needs(text).files == ("/a",)


@pytest.mark.parametrize(
    "text",
    [
        "<description>/a</description><metadata><a b='/a'/></metadata><resource><partition>/a</partition></resource>",
        "<os><nvram>/a</nvram><cmdline>/a</cmdline></os>",
        "<sysinfo type='fwcfg'><entry name='opt/a'>/a</entry></sysinfo>",
        device("<serial type='file'><source path='/a'/><log file='/a'/></serial>"),
        device("<console type='pty' tty='/a'><source path='/a'/></console>"),
        device("<channel type='unix'><source mode='bind' path='/a'/></channel>"),
        device("<graphics type='vnc' passwd='/a' socket='/a'><listen type='socket' socket='/a'/></graphics>"),
        device("<disk><source file='/a' startupPolicy='optional'/></disk>"),
        device("<disk type='block'><source dev='/dev/drbd0'/></disk>"),
        device("<disk type='network'><source protocol='http' name='/a'/></disk>"),
        arguments("-trace", "file=/a", "-object", "filter-dump,file=/a", "-D", "/a"),
    ],
)
def test_a_text_of_the_guest_and_what_a_start_makes_are_not(text):
    assert needs(text).files == ()


def test_secrets_are_found_in_every_device_and_spelling():
    text = """<disk><source file='/a'><encryption><secret type='passphrase' usage='/a'/></encryption></source></disk>
    <hostdev><source><auth><secret type='iscsi' usage='lun'/></auth></source></hostdev>
    <tpm><backend type='emulator'><encryption secret='6F1C'/></backend></tpm>"""
    assert set(needs(device(text)).secrets) == {
        Secret(usage="/a"), Secret(usage="lun", usage_type="iscsi"), Secret(uuid="6f1c"),
    }  # fmt: skip
