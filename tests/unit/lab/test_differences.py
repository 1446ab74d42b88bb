"""A lab has the users' defaults, or tests/differences.py says why not."""

from __future__ import annotations

import re

import pytest
import yaml

from kvmha.lab import container, image_packages, uml
from kvmha.lab.cluster_setup import describe_cluster
from kvmha.lab.plan import CONTAINER, DISK, UML, VAGRANT, make_plan
from tests import differences

LAYOUT = re.compile(
    r"cluster|nodes\.(name|addresses|migration_address|memory)|replication\.(version|link)|sbd\.(devices|module)"
    r"|nodes\.fencing\.(agent|options\.(ip|username|password|lanplus|cipher))|quorum\.device\.host"
    r"|guests\.(name|config|prefers|nodes|disks|memory)|drbd\.(name|minor|disk|port|nodes|diskless)"
    r"|floating_ips\.(name|ip|cidr_netmask|nic|follows)"
)
"""The fields in which each user says what his cluster consists of. Any other field overrides a default."""

LABS = {
    CONTAINER: ({}, differences.CONTAINERS),
    UML: ({"nfs": True, "drbd_modules": "/drbd"}, {**differences.OWN_KERNELS, **differences.USER_MODE_LINUX}),
    VAGRANT: ({"nodes": 2, "sbd": DISK, "quorum_device": True}, {**differences.OWN_KERNELS, **differences.VAGRANT}),
}


def list_fields(value, path=()):
    if isinstance(value, dict):
        return {field for key, inner in value.items() for field in list_fields(inner, (*path, key))}
    if isinstance(value, list):
        return {field for inner in value for field in list_fields(inner, path)}
    return {".".join(path)}


@pytest.mark.parametrize("kernel", LABS)
def test_each_default_that_a_lab_overrides_is_listed_and_no_other(kernel):
    options, own = LABS[kernel]
    plan = make_plan("a", kernel=kernel, **options).replace(token_ms=5000)
    fields = list_fields(yaml.safe_load(describe_cluster(plan, is_emulated=kernel == VAGRANT)))
    overridden = {f"cluster.yaml: {field}" for field in fields if not LAYOUT.fullmatch(field)}
    assert overridden == {key for key in (*differences.ALL_LABS, *own) if key.startswith("cluster.yaml: ")}


def test_each_setting_of_a_containers_libvirt_is_listed_and_no_other():
    settings = {f"{path}: {name}" for path, text in container.FILES.items() for name in re.findall(r"(?m)^\w+", text)}
    assert settings == {key for key in differences.CONTAINERS if key.startswith("/")}


def test_no_lab_turns_a_unit_of_kvmha_off():
    assert [unit for unit in (*image_packages.MASKED, *image_packages.DISABLED, *uml.MASKED) if "kvmha" in unit] == []
