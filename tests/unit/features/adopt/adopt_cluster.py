"""A cluster to adopt, the parameters that agents know, and plans for it."""

from __future__ import annotations

from kvmha.features.adopt import adopt_plan
from kvmha.policy.cluster.adoption import TO_KVMHA
from kvmha.resources.drbd.params import PARAMS as REPLICA
from kvmha.resources.floating_ip.params import PARAMS as ADDRESS
from kvmha.resources.virtual_domain.params import PARAMS as GUEST
from kvmha.tools.pacemaker import cib

KNOWN = {
    "ocf:kvmha:VirtualDomain": frozenset(param.name for param in GUEST),
    "ocf:kvmha:FloatingIP": frozenset(param.name for param in ADDRESS),
    "ocf:kvmha:DRBD": frozenset(param.name for param in REPLICA),
    "ocf:heartbeat:VirtualDomain": frozenset({"config", "hypervisor", "migration_transport", "monitor_scripts"}),
    "ocf:linbit:drbd": frozenset({"drbd_resource", "drbdconf", "adjust_master_score", "wfc_timeout"}),
    "ocf:heartbeat:IPaddr2": frozenset({"ip", "nic", "cidr_netmask", "iflabel", "arp_count", "lvs_ipv6_addrlabel"}),
}

CLUSTER = """\
<cib epoch="1"><configuration><crm_config/><nodes/><resources>
  <primitive id="web1" class="ocf" provider="heartbeat" type="VirtualDomain">
    <instance_attributes id="web1-ia"><nvpair id="web1-config" name="config" value="/etc/web1.xml"/>
      <nvpair id="web1-unset" name="unset_utilization_cpu" value="true"/></instance_attributes>
    <meta_attributes id="web1-meta"><nvpair id="web1-prio" name="priority" value="5"/></meta_attributes>
    <operations><op id="web1-mon" name="monitor" interval="10s"/></operations></primitive>
  <group id="office"><primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
    <instance_attributes id="vip-ia"><nvpair id="vip-ip" name="ip" value="192.0.2.9"/></instance_attributes></primitive>
  </group>
  <clone id="everywhere"><primitive id="shared" class="ocf" provider="heartbeat" type="IPaddr2">
    <instance_attributes id="sh-ia"><nvpair id="sh-ip" name="ip" value="192.0.2.8"/></instance_attributes></primitive>
  </clone>
  <primitive id="fence" class="stonith" type="fence_ipmilan"/>
</resources><constraints/></configuration></cib>"""


def make(text=CLUSTER, names=("web1",), direction=TO_KVMHA, originals=None):
    return adopt_plan.make_plan(cib.parse(text), names, direction, KNOWN.get, originals or {})


def changed(text, *edits):
    root = cib.parse_tree(text)
    for edit, plan in edits:
        edit(root, plan)
    return cib.format_tree(root)
