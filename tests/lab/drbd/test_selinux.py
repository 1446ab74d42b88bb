"""The survivor's promotion under an enforcing SELinux after a relabel, without kvmha's module and with it."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from kvmha.host import Host
from kvmha.lab import image, uml
from tests.lab.drbd import selinux_node

pytestmark = [
    pytest.mark.slow(rare="compiles a policy twice, and boots a kernel of its own"),
    pytest.mark.covers("kvmha/resources/drbd/", "packaging/selinux/"),
]

AS_ON_RHEL = """\
; The base names this user of a module that is left out.
(user xdm)
(userrole xdm system_r)
(userlevel xdm (s0))
(userrange xdm ((s0) (s0)))

; The cluster's domain is not confined, nor is the story's own.
(type cluster_t)
(roletype system_r cluster_t)
(typeattributeset domain (cluster_t))
(typepermissive cluster_t)
(typepermissive kernel_t)
(type cluster_exec_t)
(roletype object_r cluster_exec_t)
(typeattributeset file_type (cluster_exec_t))

; The kernel starts drbdadm in DRBD's domain, which can do its work, but cannot use an ordinary file in /var/lib.
(typetransition kernel_t drbd_exec_t process drbd_t)
(typeattribute anything)
(typeattributeset anything (all))
(typeattribute usable)
(typeattributeset usable (and (all) (not (var_lib_t))))
(allow drbd_t usable (file (all)))
(allow drbd_t self (process (all)))
(allow drbd_t anything (process (sigchld signull)))
(auditallow drbd_t cluster_t (process (transition)))
(allow drbd_t anything (blk_file (all)))
(allow drbd_t anything (capability (all)))
(allow drbd_t anything (chr_file (all)))
(allow drbd_t anything (dir (all)))
(allow drbd_t anything (fd (all)))
(allow drbd_t anything (fifo_file (all)))
(allow drbd_t anything (filesystem (all)))
(allow drbd_t anything (lnk_file (all)))
(allow drbd_t anything (netlink_generic_socket (all)))
(allow drbd_t anything (sock_file (all)))
(allow drbd_t anything (udp_socket (all)))
(allow drbd_t anything (unix_dgram_socket (all)))
(allow drbd_t anything (unix_stream_socket (all)))
"""
"""What Debian's policy lacks to be like RHEL's with LINBIT's module: its domain for DRBD cannot reach the kernel."""

COMPILE = """\
set -e
cd "$0"
apt-get download selinux-policy-default
dpkg-deb --extract selinux-policy-default_*.deb .
mkdir -p var/lib/selinux/default
modules=usr/share/selinux/default
contexts=etc/selinux/default/contexts/files/file_contexts
add() {
    policy=$1
    shift
    semodule --path "$PWD" --store default --noreload --install "$@"
    mkdir -p "$policy"
    cp etc/selinux/default/policy/policy.* "$policy/policy"
    cp $contexts $contexts.subs_dist "$policy"
}
needed=$(for name in base drbd unconfined $(cat $modules/.basemodules); do find $modules -name $name.pp.bz2; done)
add "$1/1" $needed rhel.cil
add "$1/2" "$2"
"""


def test_after_a_relabel_only_kvmhas_module_lets_the_survivor_be_promoted(checkout: Path, tmp_path: Path):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    if not shutil.which("semodule"):
        pytest.skip("needs policycoreutils")
    host = Host()
    ground = image.ensure_image(host, "bookworm", lambda _phase, _text: None)
    if reason := uml.uml_error(host, ground):
        pytest.skip(reason)
    host.write(f"{tmp_path}/debian/rhel.cil", AS_ON_RHEL)
    module = checkout / "packaging/selinux/kvmha.cil"
    places = (f"{tmp_path}/debian", f"{tmp_path}/layer/policies", str(module))
    host.run("sh", "-c", COMPILE, *places, timeout=selinux_node.TIMEOUT_S, env=image.proxies())
    selinux_node.make_layer(checkout, tmp_path / "layer")

    console = selinux_node.run_story(host, ground, tmp_path)

    assert "=== end 0" in console, console[-4000:]
    without, with_module = console.split("=== policy")[1:]
    assert "/var/lib/kvmha/drbd/r0 is var_lib_t" in without, without
    assert "cannot read /var/lib/kvmha/drbd/r0: Permission denied" in without, without
    assert "role Secondary/Unknown, enforcing 1" in without, without
    assert "wrong labels: none" in with_module, with_module
    assert "granted  { transition }" in with_module, with_module
    assert "role Primary/Unknown, enforcing 1" in with_module, with_module
