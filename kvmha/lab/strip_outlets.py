"""What the snmpd of a power strip calls to look at its outlets and to switch them, by the protocol pass_persist.

The outlets are those of APC's MasterSwitch (PowerNet-MIB), which fence_apc_snmp takes any unknown strip for. An outlet
says "off" only when nothing that it alone fed runs any more. Each switching is written to outlets.log.
"""

from __future__ import annotations

import json
import sys

from kvmha.host import CommandError, Host
from kvmha.lab import mains, power
from kvmha.lab.plan import OUTLETS, LabError, LabPlan
from kvmha.store.decoding import from_plain

TABLE = ".1.3.6.1.4.1.318.1.1.4.4.2.1"
CONTROL = f"{TABLE}.3"
NAME = f"{TABLE}.4"
ON = "1"
OFF = "2"


class Outlets:
    """The outlets of one strip. Each answer is the lines that snmpd.conf(5) describes."""

    def __init__(self, host: Host, plan: LabPlan, strip: str) -> None:
        self.host = host
        self.plan = plan
        self.strip = strip
        self.oids = [f"{column}.{outlet}" for column in (CONTROL, NAME) for outlet in OUTLETS]

    def get(self, oid: str) -> str:
        """Answer a GET."""
        if oid not in self.oids:
            return "NONE"
        column, _, outlet = oid.rpartition(".")
        if column == NAME:
            return f"{oid}\nstring\noutlet-{outlet}"
        is_on = mains.is_outlet_on(self.host, self.plan, self.strip, int(outlet))
        return f"{oid}\ninteger\n{ON if is_on else OFF}"

    def get_next(self, oid: str) -> str:
        """Answer a GETNEXT."""
        return self.get(next((later for later in self.oids if _numbers(later) > _numbers(oid)), ""))

    def set(self, oid: str, typed_value: str) -> str:
        """Answer a SET."""
        column, _, outlet = oid.rpartition(".")
        if oid not in self.oids or column != CONTROL:
            return "not-writable"
        if typed_value not in (f"integer {ON}", f"integer {OFF}"):
            return "wrong-value"
        is_on = typed_value.endswith(ON)
        asked = f"{self.host.wall_clock():.3f} strip {self.strip} outlet {outlet} {'on' if is_on else 'off'}"
        try:
            power.switch_outlet(self.host, self.plan, self.strip, int(outlet), is_on=is_on)
        except (CommandError, LabError, OSError) as error:
            print(f"{asked} failed: {error}", file=sys.stderr, flush=True)
            return "inconsistent-value"
        print(f"{asked} done {self.host.wall_clock():.3f}", file=sys.stderr, flush=True)
        return "DONE"


def _numbers(oid: str) -> list[int]:
    return [int(number) for number in oid.split(".") if number]


def main() -> int:
    """Answer snmpd until it ends; the arguments are the folder of the lab, and the strip."""
    host = Host()
    folder, strip = sys.argv[1:]
    outlets = Outlets(host, from_plain(LabPlan, json.loads(host.read(f"{folder}/plan.json"))), strip)
    lines = (line.strip() for line in sys.stdin)
    for request in lines:
        if request == "PING":
            print("PONG", flush=True)
        elif request == "get":
            print(outlets.get(next(lines)), flush=True)
        elif request == "getnext":
            print(outlets.get_next(next(lines)), flush=True)
        elif request == "set":
            print(outlets.set(next(lines), next(lines)), flush=True)
    return 0
