"""What goes wrong only on stock hosts. The agent is called as Pacemaker does, for guests that the cluster has not."""

from __future__ import annotations

import contextlib
import json

import pytest

from kvmha.firmware.paths import TPM_FOLDER
from kvmha.lab.plan import NFS_SERVER, SHARED, SQUASHED
from kvmha.ocf.report import KEPT_LENGTH
from tests.lab import small_guests
from tests.lab.cluster_backups import backups_of
from tests.lab.drbd.capture import capture_migration

pytestmark = [pytest.mark.slow, pytest.mark.covers("kvmha/resources/virtual_domain/")]

NAME = "small"
CONFIG = f"/var/lib/libvirt/images/{NAME}.xml"
AS_QEMU = ("setpriv", "--reuid=libvirt-qemu", "--regid=libvirt-qemu", "--init-groups")
SOCKETS = ("libvirtd.socket", "libvirtd-ro.socket", "libvirtd-admin.socket", "libvirtd-tls.socket")


@pytest.fixture
def stock(empty_pair, nfs_pair):
    """The pair without its own guests; the small one is gone afterwards."""
    pair = empty_pair
    yield pair
    for node in pair.nodes:
        agent(pair, node, "stop")
        pair.run(node, "rm", "-rf", CONFIG, "/data", f"{TPM_FOLDER}/{small_guests.uuid_of(NAME)}")
    pair.run(NFS_SERVER, "sh", "-c", f"rm -rf /export/*/{NAME}*")


def agent(pair, node, action, *, target="", timeout=180, **params):
    params = {"config": CONFIG, "force_stop": "true", "migration_transport": "tls", **params}
    meta = {"timeout": timeout * 1000, "on_node": node, "interval": 10000 if action == "monitor" else 0}
    words = [f"OCF_RESKEY_{name}={value}" for name, value in params.items()]
    words += [f"OCF_RESKEY_CRM_meta_{name}={value}" for name, value in {**meta, "migrate_target": target}.items()]
    program = "/usr/lib/ocf/resource.d/kvmha/VirtualDomain"
    return pair.run(
        node, "env", f"OCF_RESOURCE_INSTANCE={NAME}", *words, program, action, ok=None, timeout=timeout + 30
    )


def succeeds(*arguments, **more):
    done = agent(*arguments, **more)
    assert done.rc == 0, done.err


def define(pair, path, devices=""):
    for node in pair.nodes:
        pair.lab.write_file(node, CONFIG, small_guests.definition(NAME, path, devices))


def writes(pair, node):
    """Tell whether the guest runs, and has written within some seconds."""
    before = pair.run(node, "virsh", "domblkstat", NAME, "vda").out
    pair.host.sleep(3)
    is_running = pair.run(node, "virsh", "domstate", NAME).out.strip() == "running"
    return is_running and pair.run(node, "virsh", "domblkstat", NAME, "vda").out != before


@contextlib.contextmanager
def without_libvirt(pair, node):
    pair.run(node, "systemctl", "stop", *SOCKETS, "libvirtd.service")
    try:
        yield
    finally:
        pair.run(node, "systemctl", "start", *SOCKETS, "libvirtd.service")
        pair.run(node, "virsh", "list")


def test_a_libvirt_that_returns_leaves_the_disk_to_the_guest_on_the_other_node(stock):
    first, second = stock.nodes
    image = f"{SHARED}/{NAME}.qcow2"
    small_guests.make_image(stock, first, image)
    define(stock, image)
    succeeds(stock, first, "start")
    with without_libvirt(stock, first):
        succeeds(stock, first, "stop")
        succeeds(stock, second, "start")
    assert writes(stock, second)
    assert stock.run(NFS_SERVER, "stat", "--format=%U", f"/export/shared/{NAME}.qcow2").out == "libvirt-qemu\n"


def test_the_lock_of_a_guest_that_lives_is_not_broken_and_it_keeps_its_disk(stock):
    first, second = stock.nodes
    small_guests.make_image(stock, first, f"{SHARED}/{NAME}.img")
    define(stock, f"{SHARED}/{NAME}.img")
    succeeds(stock, first, "start")
    done = agent(stock, second, "start", peer_check="false", timeout=70)
    assert done.rc == 1
    assert "still locked on its storage server" in done.err.partition("ocf-exit-reason:")[2][:KEPT_LENGTH]
    logged = stock.run(second, "journalctl", "-t", f"VirtualDomain({NAME})", "--grep", "start failed", "-n", "1")
    assert 'Failed to get "write" lock' in logged.out
    assert writes(stock, first)


def test_the_lock_of_a_tpm_on_the_server_is_waited_for(stock):
    node, other = stock.nodes
    stock.run(node, "mkdir", "-p", "/data", f"{SHARED}/{NAME}-tpm/tpm2", TPM_FOLDER)
    small_guests.make_image(stock, node, f"/data/{NAME}.img")
    define(stock, f"/data/{NAME}.img", small_guests.TPM)
    folder = f"{TPM_FOLDER}/{small_guests.uuid_of(NAME)}"
    stock.run(node, "sh", "-c", f"mkdir {folder} && mount --bind {SHARED}/{NAME}-tpm {folder}")
    try:
        succeeds(stock, node, "start")
        succeeds(stock, node, "stop")
        hold = (
            f"import fcntl, time; lock = open('{SHARED}/{NAME}-tpm/tpm2/.lock', 'w'); fcntl.lockf(lock, fcntl.LOCK_EX)"
        )
        stock.run(other, "systemd-run", "python3", "-IS", "-c", f"{hold}; time.sleep(45)")
        succeeds(stock, node, "start")
        assert "waiting for its server" in stock.run(node, "journalctl", "-t", f"VirtualDomain({NAME})", "-n", "3").out
    finally:
        agent(stock, node, "stop")
        stock.run(node, "umount", folder)


def test_a_guest_starts_from_an_overlay_that_apparmors_helper_may_not_read(stock):
    node = stock.nodes[0]
    stock.run(node, "mkdir", "/data")
    small_guests.make_image(stock, node, f"/data/{NAME}.qcow2")
    stock.run(node, "qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", f"{NAME}.qcow2", f"/data/{NAME}.snap2")
    define(stock, f"/data/{NAME}.snap2")
    succeeds(stock, node, "start")
    assert writes(stock, node)


def test_qemus_cause_is_in_what_pacemaker_keeps_and_all_of_it_in_the_log(stock):
    node = stock.nodes[0]
    stock.run(node, "sh", "-c", f"mkdir /data && truncate --size=8M /data/{NAME}.qcow2")
    define(stock, f"/data/{NAME}.qcow2")
    done = agent(stock, node, "start")
    assert "Image is not in qcow2 format" in done.err.partition("ocf-exit-reason:")[2][:KEPT_LENGTH]
    log = stock.run(node, "kvmha", "log", "--node", node, "--guest", NAME, "--since", "5m", ok=None).out
    assert "libvirt-1-storage" in log.replace("\n", "")


def test_post_copy_is_left_out_only_where_qemu_may_not_use_it_and_memory_without_tls_can_be_read(stock):
    first, second = stock.nodes
    small_guests.make_image(stock, first, f"{SHARED}/{NAME}.img")
    define(stock, f"{SHARED}/{NAME}.img")
    succeeds(stock, first, "start")
    with capture_migration(stock, second, "SeaBIOS") as capture:
        succeeds(stock, first, "migrate_to", target=second, migration_mode="hybrid")
    assert capture.found > 0
    assert writes(stock, second)
    assert "without post-copy" in stock.run(first, "journalctl", "-t", f"VirtualDomain({NAME})", "-n", "9").out
    stock.run(first, "sysctl", "vm.unprivileged_userfaultfd=1")
    try:
        succeeds(stock, second, "migrate_to", target=first, migration_mode="hybrid")
    finally:
        stock.run(first, "sysctl", "vm.unprivileged_userfaultfd=0")
    assert writes(stock, first)
    assert "without post-copy" not in stock.run(second, "journalctl", "-t", f"VirtualDomain({NAME})").out


def test_a_guest_whose_server_stands_still_is_reduced_and_goes_on_afterwards(stock):
    node = stock.nodes[0]
    small_guests.make_image(stock, node, f"{SHARED}/{NAME}.img")
    define(stock, f"{SHARED}/{NAME}.img")
    succeeds(stock, node, "start")
    succeeds(stock, node, "monitor", timeout=30)
    stock.lab.cut(NFS_SERVER)
    try:
        done = agent(stock, node, "monitor", timeout=30)
    finally:
        stock.lab.heal(NFS_SERVER)
    assert (done.rc, f"the storage of vda stands still: {SHARED}" in done.err) == (190, True)
    stock.wait("the monitor is content", lambda: agent(stock, node, "monitor", timeout=30).rc == 0)
    assert writes(stock, node)


def test_a_guest_on_an_export_with_root_squash_is_made_migrated_backed_up_and_restored(stock):
    node = stock.nodes[0]
    disk = f"{SQUASHED}/{NAME}.qcow2"

    def kvmha(*words, ok=(0,)):
        return stock.run(node, "kvmha", *words, ok=ok, timeout=900)

    small_guests.make_image(stock, node, "/root/boot.img")
    fields = ("memory=64", "vcpu=1", f"disk={disk}", "network=none", f"prefers={node}", "options.force_stop=true")
    stock.run(node, "sh", "-c", "head -c 32769 /dev/zero > /root/x.iso; echo -n CD001 >> /root/x.iso")
    refused = kvmha("guest", "create", NAME, *fields, "iso=/root/x.iso", "size=8M", ok=(2,))
    assert "who may not enter /root" in refused.err
    assert stock.run(node, "ls", SQUASHED).out == ""
    kvmha("guest", "create", NAME, *fields, "image=/root/boot.img", "--override")
    try:
        findings = json.loads(kvmha("host", "check", "--json", ok=None).out)["findings"]
        assert {"root-squash", "long-lease"} <= {each["rule"] for each in findings if NAME in each["subjects"]}
        kvmha("migrate", NAME, stock.nodes[1])
        assert writes(stock, stock.nodes[1])
        stock.guest("Stopped", NAME)
        stock.settled()
        digest = f"qemu-img convert -O raw /export/squashed/{NAME}.qcow2 /run/disk.raw && sha256sum < /run/disk.raw"
        before = stock.run(NFS_SERVER, "sh", "-c", digest).out
        with backups_of(stock, NAME, node, repository="/data/repository"):
            kvmha("backup", "run", NAME)
            stock.run(node, *AS_QEMU, "qemu-io", "-c", "write -P 7 0 1M", disk)
            kvmha("backup", "restore", NAME, "--confirm", NAME)
        assert stock.run(NFS_SERVER, "sh", "-c", digest).out == before
    finally:
        kvmha("guest", "remove", NAME, "--confirm", NAME)
