"""./dev bench new-cluster: from three bare nodes to a fenced cluster with a new guest from a cloud image.

Two labs, one after the other: one is set up by kvmha, one by pcs, virt-install and scp. Each command below is run as
root on n1, and its time is measured. Both begin with nodes on which Debian's packages are installed, root may log in
from n1 to the others, and a block device is shared.
"""

from __future__ import annotations

import argparse
import json
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING

from kvmha.cli.lab_progress import progress_printer
from kvmha.host import Host
from kvmha.lab import bmc, kvmha_package, root_ssh
from kvmha.lab.lab import Lab, load_plan
from kvmha.lab.plan import HACLUSTER_PASSWORD, LabError, make_plan
from kvmha.record import Record, plain
from tests.bench import bench_runner
from tests.lab.cloud_image import ensure_cloud_image
from tests.lab.node_logs import collect_logs

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.bench_runner import Say

DISK = "/dev/san1"
ADDRESS = "10.77.0.60"

IMAGE = "debian-12.raw"

USER_DATA = """\
#cloud-config
password: demo
chpasswd: {expire: false}
ssh_pwauth: true
"""

NETWORK_CONFIG = f"""\
version: 2
ethernets:
  lan: {{match: {{name: "en*"}}, addresses: [{ADDRESS}/24]}}
"""

NODES = "n1 n2 n3"

FENCING = " ".join(f"{name}={value}" for name, value in bmc.FENCING_OPTIONS.items())

WAIT_OFF = "until virsh domstate web1 | grep -q 'shut off'; do sleep 2; done"

WITH_KVMHA = (
    f"for n in {NODES}; do scp kvmha*.deb $n:/tmp/ && ssh $n apt-get install -y '/tmp/kvmha*.deb'; done",
    "kvmha cluster render cluster.yaml --out files",
    f"for n in {NODES}; do scp -qr files $n:/tmp/ && ssh $n 'cd /tmp/files && sh node.sh && sh libvirt/setup.sh'; done",
    f"HACLUSTER_PASSWORD={HACLUSTER_PASSWORD} kvmha cluster apply cluster.yaml",
    f"kvmha guest create web1 memory=512 vcpu=1 disk={DISK} network=br0 image={IMAGE} user-data=user.yaml "
    "network-config=net.yaml --override",
)

WITH_PCS = (
    f"pcs host auth {NODES} -u hacluster -p {HACLUSTER_PASSWORD}",
    "pcs cluster setup demo "
    + " ".join(f"n{number} addr=10.77.0.1{number} addr=10.77.1.1{number}" for number in (1, 2, 3))
    + " --start --enable --wait",
    *(
        f"pcs stonith create fence-n{number} fence_ipmilan pcmk_host_list=n{number} ip=10.77.9.1{number} {FENCING}"
        for number in (1, 2, 3)
    ),
    f"qemu-img convert -O raw {IMAGE} {DISK}",
    # Debian's kernel for clouds has no driver for the SATA drive that a machine of type q35 would get the seed in.
    f"virt-install --name web1 --memory 512 --vcpus 1 --import --disk {DISK},cache=none --network bridge=br0 "
    "--osinfo linux2022 --machine pc --cloud-init user-data=user.yaml,network-config=net.yaml --noautoconsole",
    # The guest has to be up to obey its power button.
    f"until (exec 3<>/dev/tcp/{ADDRESS}/22) 2> /dev/null; do sleep 2; done",
    f"virsh shutdown web1; {WAIT_OFF}",
    "virsh dumpxml --inactive web1 > /etc/libvirt/qemu/shared-web1.xml",
    "for n in n2 n3; do scp /etc/libvirt/qemu/shared-web1.xml $n:/etc/libvirt/qemu/; done",
    "virsh undefine web1",
    "pcs resource create web1 ocf:heartbeat:VirtualDomain config=/etc/libvirt/qemu/shared-web1.xml "
    "hypervisor=qemu:///system migration_transport=tcp op monitor interval=10s meta allow-migrate=true --wait=300",
)


WAYS = {"kvmha": WITH_KVMHA, "pcs, virt-install and scp": WITH_PCS}

TIMEOUT_S = 3600.0

ASK_GUEST = f"exec 3<> /dev/tcp/{ADDRESS}/22 && head -c 4 <&3"


class Result(Record):
    """What one way took."""

    seconds: tuple[tuple[str, float], ...]
    """Of each command."""
    answers: float
    """Seconds from the first command to a guest that answers by ssh, run by the cluster."""


def describe_cluster() -> str:
    """Return the cluster.yaml that a user writes."""
    options = ", ".join(f"{name}: {value}" for name, value in bmc.FENCING_OPTIONS.items())
    nodes = [
        f"  - name: n{number}\n    addresses: [10.77.0.1{number}, 10.77.1.1{number}]\n"
        f"    fencing: {{agent: fence_ipmilan, options: {{ip: 10.77.9.1{number}, {options}}}}}\n"
        for number in (1, 2, 3)
    ]
    return f"cluster: demo\nnodes:\n{''.join(nodes)}migration: {{transport: tcp}}\n"


def main(words: list[str]) -> int:
    """Run it and return the exit code: 0 if both ways lead to a guest that answers, 2 if it could not be run."""
    parser = argparse.ArgumentParser(prog="./dev bench new-cluster", description=__doc__)
    parser.add_argument("--only", choices=WAYS, help="one of the ways")
    bench_runner.add_lab_options(parser)
    return bench_runner.run(_run, parser.parse_args(words))


def _run(args: argparse.Namespace, host: Host) -> int:
    say = bench_runner.make_progress_printer(host, is_silent=args.json)
    say("the cloud image")
    image = ensure_cloud_image(host, args.suite)
    results = {}
    for way, commands in WAYS.items():
        if args.only in (None, way):
            say(f"three bare nodes for {way}")
            with _bare_lab(args, host, image) as lab:
                results[way] = _measure(host, lab, commands, say)
    if args.json:
        print(json.dumps(plain(results), indent=2))
    else:
        for way, result in results.items():
            print(f"{way}: {len(result.seconds)} commands, {result.answers / 60:.1f} minutes until the guest answers")
    return 0


@contextmanager
def _bare_lab(args: argparse.Namespace, host: Host, image: str) -> Iterator[Lab]:
    """Bring up three nodes without a cluster, with a disk that they share and the files of a user on n1."""
    if load_plan(host, args.name) is not None:
        raise LabError(f"lab {args.name}: exists already (kvmha lab down --name {args.name} removes it)")
    lab = Lab(host, make_plan(args.name, suite=args.suite))
    disk = f"{lab.plan.folder}/san.raw"
    device = ""
    try:
        with progress_printer(quiet=args.json) as progress:
            lab.up(progress, bare=True)
            root_ssh.allow_root_ssh(lab, progress)
        host.run("truncate", "--size=4G", disk, timeout=10.0)
        device = host.run("losetup", "--find", "--show", disk, timeout=10.0).out.strip()
        for node in lab.plan.nodes:
            lab.run(node.name, "mknod", DISK, "b", "7", device.removeprefix("/dev/loop"), timeout=10.0)
        for name, text in (
            ("cluster.yaml", describe_cluster()),
            ("user.yaml", USER_DATA),
            ("net.yaml", NETWORK_CONFIG),
        ):
            lab.write_file("n1", f"/root/{name}", text)
        home = f"/proc/{lab.leader('n1')}/root/root"
        host.run("cp", image, f"{home}/{IMAGE}", timeout=300.0)
        host.run("cp", *kvmha_package.with_agents(kvmha_package.find_package(None)), f"{home}/", timeout=10.0)
        yield lab
    except BaseException:
        collect_logs(lab, "build/bench")
        raise
    finally:
        if not args.keep:
            lab.down()
            if device:
                host.run("losetup", "--detach", device, timeout=10.0)


def _measure(host: Host, lab: Lab, commands: tuple[str, ...], say: Say) -> Result:
    begun = host.now()
    seconds = []
    for command in commands:
        say(f"# {command}")
        start = host.now()
        done = lab.run("n1", "bash", "-c", f"cd /root && {{ {command}; }} 2>&1", timeout=TIMEOUT_S)
        seconds.append((command, host.now() - start))
        say(f"{seconds[-1][1]:.0f} s: {done.out.strip()}")
    while lab.run("n1", "bash", "-c", ASK_GUEST, timeout=30.0, ok=None).out != "SSH-":
        if host.now() > begun + TIMEOUT_S:
            raise LabError("the guest does not answer")
        host.sleep(1.0)
    say("the guest answers")
    return Result(seconds=tuple(seconds), answers=host.now() - begun)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
