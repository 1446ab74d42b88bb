"""A baseboard management controller per node, outside the nodes, as a real one has a life of its own.

It is ipmi_sim, or in a rack an emulator of Redfish. A node's fence agent talks to it over the management network.
Powering a node off or on is done by kvmha.lab.chassis, which the simulator calls. The ipmi_sim of Debian 12 and 13 does
not answer the cipher-suite query, so that ipmitool waits ten seconds for it unless it is given a suite (cipher=3).
"""

from __future__ import annotations

import os

from kvmha.host import Host
from kvmha.lab import emulators, redfish
from kvmha.lab.plan import BMC_PASSWORD, BMC_USER, LabPlan, NodePlan

# power_wait is what a slow BMC needs between a switch and the next question; the simulator answers when it is done.
FENCING_OPTIONS = {"username": BMC_USER, "password": BMC_PASSWORD, "lanplus": 1, "cipher": 3, "power_wait": 0}

# ipmi_lan(5), and lan.conf of the OpenIPMI sources for chassis_control.
LAN_CONF = """\
name "{name}"
set_working_mc 0x20
  startlan 1
    addr {address} 623
    priv_limit admin
    allowed_auths_callback none md2 md5 straight
    allowed_auths_user none md2 md5 straight
    allowed_auths_operator none md2 md5 straight
    allowed_auths_admin none md2 md5 straight
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "{chassis}"
  user 1 true "" "" user 10 none md2 md5 straight
  user 2 true "{user}" "{password}" admin 10 none md2 md5 straight
"""

# ipmi_sim_cmd(5): one management controller, with a chassis.
COMMANDS = """\
mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
sel_enable 0x20 1000 0x0a
mc_enable 0x20
"""


def start(host: Host, plan: LabPlan, node: NodePlan) -> None:
    """Start a node's BMC unless it runs."""
    if processes(host, plan, node):
        return
    folder = f"{node.folder}/bmc"
    path = _configuration_path(plan, node)
    os.makedirs(f"{folder}/state", exist_ok=True)
    chassis = f"{folder}/chassis"
    emulators.write_callback(host, plan, chassis, module="chassis", name=node.name, log=f"{chassis}.err")
    if plan.rack:
        redfish.start(host, plan, node, path)
        return
    lan_conf = LAN_CONF.format(name=node.name, address=node.bmc, chassis=chassis, user=BMC_USER, password=BMC_PASSWORD)
    host.write(path, lan_conf, mode=0o600)
    host.write(f"{folder}/commands", COMMANDS)
    argv = ("ipmi_sim", "-n", "-c", path, "-f", f"{folder}/commands", "-s", f"{folder}/state")
    emulators.start(host, plan, *argv, log=f"{folder}/ipmi_sim.log")


def stop(host: Host, plan: LabPlan, node: NodePlan) -> None:
    """End a node's BMC; one that does not run is fine."""
    emulators.stop(host, plan, _configuration_path(plan, node))


def processes(host: Host, plan: LabPlan, node: NodePlan) -> list[int]:
    """Return the process id of a node's BMC, or nothing."""
    return emulators.processes(host, plan, _configuration_path(plan, node))


def _configuration_path(plan: LabPlan, node: NodePlan) -> str:
    return f"{node.folder}/bmc/{'redfish.conf' if plan.rack else 'lan.conf'}"
