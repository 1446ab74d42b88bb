"""Calls of the agent, as the tests of this folder make them."""

from __future__ import annotations

from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.resources.virtual_domain.started_domains import FOLDER

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"
OTHER = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a02"
CONFIG = "/etc/kvmha/guests/web1.xml"
REMEMBERED = f"{FOLDER}/web1"
TIMEOUTS = {"start": 90.0, "stop": 90.0, "monitor": 30.0, "migrate_from": 60.0}

WRONG_GUEST = {
    "config": "web1.xml",
    "domain": "a/b",
    "definition": "file",
    "hypervisor": "lxc:///",
    "peer_check": "perhaps",
    "memory_check": "2",
    "overlay_check": "never",
    "start_resources": "maybe",
    "drbd_resources": "/dev/drbd0",
    "backingfile": "base.qcow2",
    "stateless": "so",
    "copyindirs": "etc",
    "snapshot": "states",
    "autoset_utilization_cpu": "x",
    "autoset_utilization_host_memory": "x",
    "autoset_utilization_hv_memory": "x",
    "on_paused": "fine",
    "on_ioerror": "wait",
    "on_pmsuspended": "asleep",
    "on_crashed": "dead",
    "on_agent_silent": "resume",
    "on_shutdown": "stay",
    "service_probe": "ftp://10.0.0.9",
    "monitor_scripts": "check.sh",
    "boot_timeout": "soon",
    "force_stop": "perhaps",
    "shutdown_mode": "politely",
    "save_config_on_stop": "x",
    "sync_config_on_stop": "x",
    "migration_transport": "smoke",
    "migration_user": "a b",
    "migration_network_suffix": "-mig/",
    "remoteuri": "n2",
    "migrateuri": "%n",
    "migrateport": "70000",
    "migration_speed": "10M",
    "migration_mode": "warm",
    "migration_schedule": "fast",
    "migration_bandwidth": "1G",
    "migration_connections": "0",
    "backup_on_move": "wait",
    "migration_tls": "always",
    "migration_downtime": "-1",
    "migrate_options": "--dname other --fast",
}
"""A wrong value of each parameter."""


def definition(name="web1", uuid=UUID, more=""):
    """Return a domain definition as text."""
    return f"<domain type='kvm'><name>{name}</name>{uuid and f'<uuid>{uuid}</uuid>'}{more}</domain>"


def call(host, action, given=None, *, timeout=0.0, level=0, interval=0.0, **params):
    """Run one action and return its code; it must keep to its time. ``given`` are all parameters, if not config."""
    timeout = timeout or TIMEOUTS.get(action, 20.0)
    begun = host.clock
    params = {**({"config": CONFIG} if given is None else given), **params}
    env = OcfEnv(action=action, instance="web1", timeout=timeout, params=params, check_level=level, interval=interval)
    code = run_action(VirtualDomain, env, host)
    assert host.clock - begun <= timeout, f"{action} took {host.clock - begun} s of {timeout} s"
    return code


def reason(capfd):
    """Return the exit reason of the last call that gave one."""
    lines = [line for line in capfd.readouterr().err.splitlines() if line.startswith("ocf-exit-reason:")]
    return lines[-1].partition(":")[2] if lines else ""
