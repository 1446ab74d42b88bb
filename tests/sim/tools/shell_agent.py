"""ocf:heartbeat:VirtualDomain of resource-agents 4.12, for a guest that it neither migrates nor measures."""

from __future__ import annotations

import re

from tests.sim.programs import Exit, NotPlayed, program

PATH = "/usr/lib/ocf/resource.d/heartbeat/VirtualDomain"

SUCCESS = 0
ERROR = 1
NOT_INSTALLED = 5
NOT_RUNNING = 7

PARAMETERS = """
config hypervisor force_stop migration_transport migration_user migration_downtime migration_speed
migration_network_suffix migrateuri migrate_options monitor_scripts autoset_utilization_cpu
autoset_utilization_host_memory autoset_utilization_hv_memory unset_utilization_cpu unset_utilization_host_memory
unset_utilization_hv_memory migrateport remoteuri save_config_on_stop sync_config_on_stop snapshot backingfile stateless
copyindirs shutdown_mode start_resources
"""

SETTINGS = {f"autoset_utilization_{name}": "false" for name in ("cpu", "host_memory", "hv_memory")}
"""The parameters that it must have beside config; hypervisor is the only other one that it may have."""

GRACE_S = 5
"""So long before its timeout a stop destroys the guest."""


class ShellAgent:
    """One call. As the real one it asks by virsh, so each question is a step."""

    def __init__(self, process, values):
        self.host = process.node.host
        self.config = values["config"]
        self.values = values
        self.name = re.search(r"<name>(.*)</name>", self.host.read(self.config))[1]

    def virsh(self, *words):
        return self.host.run("virsh", "--quiet", *words, timeout=3600, ok=None)

    def monitor(self):
        done = self.virsh("domstate", self.name)
        if done.rc and "no domain with matching" not in done.err:
            raise NotPlayed(f"the shell agent without libvirt: {done.err}")
        return NOT_RUNNING if done.rc or done.out.startswith(("shutoff", "shut off")) else SUCCESS

    def start(self):
        if self.monitor() == NOT_RUNNING:
            self.virsh("undefine", self.name)
            if self.virsh("create", self.config).rc:
                raise Exit(ERROR, f"ocf-exit-reason:Failed to start virtual domain {self.name}.")

    def stop(self):
        if self.monitor() == SUCCESS:
            self.virsh("shutdown", self.name)
            seconds = int(self.values.get("CRM_meta_timeout", 90000)) // 1000 - GRACE_S
            if all(self.monitor() == SUCCESS for _ in self.host.poll(seconds, 1.0)):
                self.virsh("destroy", self.name)


@program(PATH)
def virtual_domain(process):
    task = process.argv[1]
    if task == "meta-data":
        listed = "".join(f'<parameter name="{name}"/>' for name in PARAMETERS.split())
        return f"<resource-agent><parameters>{listed}</parameters></resource-agent>"
    values = {key[11:]: value for key, value in process.env.items() if key.startswith("OCF_RESKEY_")}
    given = {name: values[name] for name in PARAMETERS.split()[2:] if name in values}
    if given != SETTINGS or task not in ("start", "stop", "monitor", "validate-all"):
        raise NotPlayed(f"the shell agent's {task} with {given}")
    if not process.node.files.find(values["config"]):
        is_probe = task == "monitor" and values.get("CRM_meta_interval", "0") == "0"
        return NOT_RUNNING if is_probe else SUCCESS if task == "stop" else NOT_INSTALLED
    return SUCCESS if task == "validate-all" else getattr(ShellAgent(process, values), task)()
