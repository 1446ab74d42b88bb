"""What a trace shows of a command line."""

from __future__ import annotations

import shlex

import pytest

from kvmha.trace.arguments import format_command


@pytest.mark.parametrize(
    "line",
    [
        "pcs stonith create fence-n1 fence_ipmilan password=MARK 'passwd=one, MARK' community=MARK",
        "crm_attribute --name passwd-web1 --type crm_config --update MARK",
        "crm_resource --set-parameter password --parameter-value MARK",
        """cibadmin --modify --xml-text '<nvpair value="MARK" name="password"/>'""",
        """kvmha site answer '{"xml":"MARK"}'""",
        """crm_attribute --name kvmha-fence-proof --update '[["MARK"]]'""",
        f"attrd_updater --name kvmha-node-facts --update {'MARK' * 20}",
        "drbdsetup net-options --shared-secret=MARK --shared-secret MARK",
        "dmsetup load --table '0 8 crypt aes MARK 0'",
        "env AWS_SECRET_ACCESS_KEY=MARK RESTIC_REPOSITORY=rest:https://me:MARK@backup.invalid/ restic",
        "qemu-img info rbd:pool/one:id=me:key=MARK 'https://me:MARK two@images.invalid/' ftp://a.invalid/?sig=MARK",
        "qemu-img info iscsi://me%MARK@san.invalid/one/0",
        "nbdkit curl url=https://images.invalid/MARK cookie=MARK",
        "virt-install --graphics vnc,password=MARK --extra-args rootpw=MARK --sysinfo=oemStrings.entry0=MARK",
        "virt-xml --edit --graphics 'password=one,MARK'",
        "/bin/sh -c '/usr/bin/mysql -pMARK'",
        "sshpass -p MARK ssh n2 kvmha cluster facts",
    ],
)
def test_a_secret_is_hidden(line):
    shown = format_command(shlex.split(line))
    assert "MARK" not in shown
    assert shown.split()[0] == line.split()[0]


@pytest.mark.parametrize(
    "line",
    [
        "crm_attribute --name standby --node n1 --update on",
        """cibadmin --query --xpath '//node_state[@crmd="online" or @join]'""",
        "qemu-img info --output=json '/srv/my disk.qcow2'",
        "virsh --connect qemu+tls://n2/system list",
        "sh -c 'test -d /srv' sh one",
        "stonith_admin --metadata --agent fence_ipmilan",
        "cibadmin --xpath \"//node[@id='1']\"",
        "dpkg --audit",
    ],
)
def test_an_ordinary_command_is_shown_whole(line):
    assert format_command(shlex.split(line)) == line
