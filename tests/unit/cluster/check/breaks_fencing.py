"""For each rule about fencing and sbd: a change that breaks it, and one next to it that does not."""

from __future__ import annotations

from kvmha.policy.hosts.node_facts import SystemdUnit, Watchdog
from tests.unit.cluster.check.breaks_ring import cib, conf, fields
from tests.unit.cluster.check.examples import UNITS, Change

SBD_FIELDS = {"SBD_WATCHDOG_DEV": "/dev/watchdog", "SBD_WATCHDOG_TIMEOUT": "5", "SBD_DELAY_START": "no"}
SBD_NAMED = {"SBD_DEVICE": "/dev/disk/by-id/one", "SBD_WATCHDOG_TIMEOUT": "10", "SBD_OPTS": "-n n2"}
N3_DEVICES = (
    ('value="n3"', 'value="n2"'),
    ('value="n3:3"', 'value="n2:2"'),
    ('name="plug" value="3"', 'name="plug" value="2"'),
    ("10.77.9.13", "10.77.9.12"),
    ('      <fencing-level id="fl-n3-1" target="n3" index="1" devices="fence-n3"/>\n', ""),
    ('      <fencing-level id="fl-n3-2" target="n3" index="2" devices="power-n3"/>\n', ""),
)


POWER_ON = (
    "    </constraints>\n",
    '    </constraints>\n    <alerts><alert id="on" path="/usr/lib/kvmha/power-on">'
    '<instance_attributes id="on-options">'
    '<nvpair id="on-power_on" name="power_on" value="n1"/></instance_attributes></alert></alerts>\n',
)


def sbd(old, new, *more):
    return Change(sbd=((old, new), *more))


def prop(name, value, where="have-watchdog"):
    """Add a property beside one that is there."""
    mark = f'        <nvpair id="cib-bootstrap-options-{where}"'
    return cib(mark, f'        <nvpair id="cib-bootstrap-options-{name}" name="{name}" value="{value}"/>\n{mark}')


def option(device, name, value):
    """Add an option to a fence device."""
    mark = f'          <nvpair id="{device}-ip"'
    return cib(mark, f'          <nvpair id="{device}-{name}" name="{name}" value="{value}"/>\n{mark}')


def meta(device, name, value):
    """Give a fence device a meta attribute."""
    mark = f'        <instance_attributes id="{device}-instance_attributes">'
    block = f'<meta_attributes id="{device}-meta"><nvpair id="{device}-{name}" name="{name}" value="{value}"/>'
    return cib(mark, f"        {block}</meta_attributes>\n{mark}")


def agent(device, name):
    return cib(f'id="{device}" class="stonith" type="fence_ipmilan"', f'id="{device}" class="stonith" type="{name}"')


def sbd_unit(limit):
    return fields(units=(*UNITS, SystemdUnit(name="sbd.service", is_installed=True, start_timeout_s=limit)))


def watchdog(identity):
    return fields(watchdog=Watchdog(device="/dev/watchdog0", identity=identity))


def location(resource, node):
    mark = "    <constraints>\n"
    return (
        mark,
        f'{mark}      <rsc_location id="no-{resource}-{node}" rsc="{resource}" node="{node}" score="-INFINITY"/>\n',
    )


def turn(seconds):
    """Let the watchdog of n3 have its turn after its management controller, which may take so long."""
    level = ('index="2" devices="power-n3"', 'index="2" devices="watchdog"')
    mark = '          <nvpair id="fence-n3-ip"'
    limit = f'          <nvpair id="fence-n3-limit" name="pcmk_reboot_timeout" value="{seconds}"/>\n{mark}'
    return Change(cib=(level, (mark, limit), HAS_WATCHDOG, *WATCHDOG_WAIT))


def reserve(seconds, version):
    """The same with so old a Pacemaker, and time enough for all of the fencing."""
    more = (prop("stonith-timeout", "200s"), prop("dc-version", version), prop("concurrent-fencing", "true"))
    return Change(cib=(*turn(seconds).cib, *(each for change in more for each in change.cib)))


HAS_WATCHDOG = ('name="have-watchdog" value="false"', 'name="have-watchdog" value="true"')
WATCHDOG_WAIT = prop("stonith-watchdog-timeout", "20s").cib
NO_DELAY = ('          <nvpair id="fence-n1-delay" name="pcmk_delay_base" value="5s"/>\n', "")
NO_PRIORITY_DELAY = ('name="priority-fencing-delay" value="10s"', 'name="priority-fencing-delay" value="0"')
NO_PRIORITY = ('name="priority" value="1"', 'name="priority" value="0"')

BY_PORT = ('name="plug" value="3"', 'name="port" value="3"')

BREAKS = {
    "fencing-off": (
        "three",
        cib('name="stonith-enabled" value="true"', 'name="stonith-enabled" value="false"'),
        cib('name="stonith-enabled" value="true"', 'name="stonith-enabled" value="yes"'),
        (),
    ),
    "fencing-none": ("three", Change(cib=N3_DEVICES), None, ()),
    "fencing-disabled": (
        "three",
        meta("power-n3", "target-role", "Stopped"),
        meta("power-n3", "target-role", "Started"),
        # What is left to fence the node is its own controller.
        ("fencing-power",),
    ),
    "fencing-stranger": (
        "three",
        cib('name="pcmk_host_list" value="n3"', 'name="pcmk_host_list" value="n3 n4"'),
        cib('name="pcmk_host_list" value="n3"', 'name="pcmk_host_list" value="n2,n3"'),
        (),
    ),
    "fencing-level-stranger": (
        "three",
        cib('index="2" devices="power-n3"', 'index="2" devices="power-n3,power-n4"'),
        cib('index="2" devices="power-n3"', 'index="3" devices="power-n3"'),
        # What is left to fence the node is its own controller.
        ("fencing-power",),
    ),
    "fencing-no-effect": ("three", agent("fence-n3", "fence_heuristics_ping"), None, ()),
    "fencing-isolates": ("three", agent("fence-n3", "fence_scsi"), agent("fence-n3", "fence_virsh"), ()),
    "fencing-one-cable": (
        "three",
        cib('name="plug" value="3"', 'name="plug" value="3,03"'),
        cib('name="plug" value="3"', 'name="plug" value="03"'),
        (),
    ),
    "fencing-level-mixed": (
        "three",
        cib('index="1" devices="fence-n3"', 'index="1" devices="fence-n3,power-n3"'),
        None,
        (),
    ),
    "fencing-delay-sum": (
        "pair",
        option("power-n1", "pcmk_delay_base", "4s"),
        option("power-n1", "pcmk_delay_base", "3s"),
        (),
    ),
    "startup-fencing": ("three", prop("startup-fencing", "false"), prop("startup-fencing", "true"), ()),
    # fence_ipmilan: login 5 + off (2 + 20) + on (2 + 20) = 49 s.
    "fencing-timeout": (
        "three",
        option("fence-n1", "pcmk_reboot_timeout", "48s"),
        option("fence-n1", "pcmk_reboot_timeout", "49s"),
        (),
    ),
    "fencing-race": ("pair", Change(cib=(NO_DELAY, NO_PRIORITY_DELAY)), Change(cib=(NO_PRIORITY_DELAY,)), ()),
    "fencing-head-start": ("pair", cib('value="5s"', 'value="1s"'), cib('value="5s"', 'value="2s"'), ()),
    "fencing-chance": (
        "pair",
        Change(cib=(('name="pcmk_delay_base" value="5s"', 'name="pcmk_delay_max" value="15s"'), NO_PRIORITY_DELAY)),
        Change(cib=(NO_PRIORITY_DELAY,)),
        (),
    ),
    "priority-delay-short": (
        "pair",
        cib('delay" value="10s"', 'delay" value="9s"'),
        cib('delay" value="10s"', 'delay" value="11s"'),
        (),
    ),
    "priority-delay-tie": ("pair", Change(cib=(NO_DELAY,)), None, ()),
    "priority-delay-idle": ("pair", Change(cib=(NO_PRIORITY,)), None, ()),
    "fencing-cycle": ("three", option("fence-n1", "method", "cycle"), option("fence-n1", "method", "onoff"), ()),
    "fencing-unwatched": (
        "three",
        cib('id="fence-n2-monitor" name="monitor" interval="60s"', 'id="fence-n2-monitor" name="monitor" interval="0"'),
        cib(
            'id="fence-n2-monitor" name="monitor" interval="60s"', 'id="fence-n2-monitor" name="monitor" interval="1h"'
        ),
        (),
    ),
    "fencing-self": (
        "three",
        Change(cib=(location("power-n1", "n2"), location("power-n1", "n3"))),
        Change(cib=(location("power-n1", "n2"),)),
        (),
    ),
    "fencing-same-device": (
        "three",
        cib('value="10.77.9.13"', 'value="10.77.9.12"'),
        cib('value="10.77.9.13"', 'value="10.77.9.14"'),
        (),
    ),
    "fencing-on-node": (
        "three",
        cib('value="10.77.9.13"', 'value="10.77.0.12"'),
        cib('value="10.77.9.13"', 'value="10.77.0.99"'),
        (),
    ),
    "fencing-network": (
        "three",
        Change(
            conf=tuple((f"        ring1_addr: 10.77.1.1{number}\n", "") for number in (1, 2, 3)),
            cib=(("10.77.0.100", "10.77.0.200"), ("10.77.9.", "10.77.0.")),
        ),
        None,
        # Being the only link is a fault in itself; so is, here, that the controllers have the nodes' addresses.
        ("one-link", "fencing-on-node"),
    ),
    "fencing-power": (
        "three",
        cib('index="2" devices="power-n3"', 'index="2" devices="fence-n3"'),
        None,
        (),
    ),
    "fencing-serial": ("three", prop("concurrent-fencing", "false"), prop("concurrent-fencing", "true"), ()),
    "fencing-outlet": (
        "three",
        Change(cib=(*prop("dc-version", "3.0.1-1").cib, BY_PORT)),
        Change(cib=(*prop("dc-version", "3.0.0-1").cib, BY_PORT)),
        (),
    ),
    "fencing-option-unit": (
        "three",
        option("fence-n1", "power_wait", "5s"),
        option("fence-n1", "power_wait", "5"),
        (),
    ),
    "fencing-stays-off": (
        "three",
        option("fence-n1", "pcmk_reboot_action", "off"),
        # With somebody who switches it on again.
        Change(cib=(*option("fence-n1", "pcmk_reboot_action", "off").cib, POWER_ON)),
        (),
    ),
    "sbd-msgwait": (
        "disk",
        Change(facts=lambda found: found.replace(sbd=found.sbd.replace(msgwait_s=19.0))),
        Change(facts=lambda found: found.replace(sbd=found.sbd.replace(msgwait_s=20.0))),
        (),
    ),
    # 1.2 x msgwait 20 s = 24 s.
    "sbd-stonith-timeout": ("disk", prop("stonith-timeout", "23s"), prop("stonith-timeout", "24s"), ()),
    "sbd-watchdog-wait": ("watchdog", cib('value="20s"', 'value="19s"'), cib('value="20s"', 'value="21s"'), ()),
    # That the watchdog is not counted on leaves no fencing at all.
    # 1.2 x 60 s = 72 s.
    "sbd-watchdog-turn": ("three", turn("73s"), turn("72s"), ("sbd-no-watchdog",)),
    # A fifth of 99 s is less than the 20 s of the watchdog.
    "sbd-watchdog-reserve": (
        "three",
        reserve("99s", "2.1.5-a3f44794f94"),
        reserve("100s", "2.1.5-a3f44794f94"),
        ("sbd-no-watchdog",),
    ),
    "sbd-watchdog-unset": ("watchdog", cib('value="20s"', 'value="0"'), None, ("fencing-none",)),
    "watchdog-without-sbd": (
        "watchdog",
        cib('name="have-watchdog" value="true"', 'name="have-watchdog" value="false"'),
        None,
        (),
    ),
    "sbd-diskless-pair": (
        "disk",
        Change(sbd=(('SBD_DEVICE="/dev/disk/by-id/one"\n', ""),), cib=(("10s", "20s"),)),
        None,
        # Without a disk it is the property that makes Pacemaker count on the watchdog; and systemd waits too short.
        ("sbd-watchdog-unset",),
    ),
    "sbd-device-sync": (
        "device",
        Change(facts=lambda found: found.replace(sbd=_sbd(11.9), uses_sbd=False)),
        Change(facts=lambda found: found.replace(sbd=_sbd(12.0), uses_sbd=False)),
        (),
    ),
    # token + consensus 6.6 s + msgwait 20 s = 26.6 s.
    "sbd-delay-start": ("disk", sbd("DELAY_START=60", "DELAY_START=26"), sbd("DELAY_START=60", "DELAY_START=27"), ()),
    "sbd-start-limit": ("disk", sbd_unit(60.0), sbd_unit(61.0), ()),
    "sbd-softdog": ("disk", watchdog("Software Watchdog"), watchdog("iTCO_wdt"), ()),
    "sbd-no-watchdog": ("disk", fields(has_watchdog=False, watchdog=None), fields(has_watchdog=True), ()),
    "sbd-differs": ("watchdog", fields(sbd=SBD_FIELDS), fields(sbd={**SBD_FIELDS, "SBD_WATCHDOG_TIMEOUT": "10"}), ()),
    "sbd-node-name": ("disk", fields(uname="n2.example.org"), fields(uname="n2.example.org", sbd=SBD_NAMED), ()),
    "sbd-two-disks": ("disk", sbd('by-id/one"', 'by-id/one;/dev/two"'), sbd('by-id/one"', 'by-id/one;/b;/c"'), ()),
}


def _sbd(watchdog_s):
    from kvmha.cluster.facts.records import Sbd

    return Sbd(devices=("/dev/one",), watchdog_s=watchdog_s, msgwait_s=24.0, delay_start_s=None)


__all__ = ["BREAKS", "conf"]
