"""What a move reads of the cluster and of libvirt, as scripted answers. Nothing that the move does changes them."""

from __future__ import annotations

from types import SimpleNamespace

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.pacemaker_move import PacemakerMove
from kvmha.tools.libvirt import Progress
from kvmha.tools.pacemaker import cib, crm_mon
from tests.fakes import FakeHost

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"
CIB = """\
<cib validate-with="pacemaker-3.9" epoch="5" num_updates="0" admin_epoch="0"><configuration><crm_config/><nodes/>
<resources><primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain"><instance_attributes id="i">
<nvpair id="i-c" name="config" value="/etc/web1.xml"/><nvpair id="i-t" name="migration_transport" value="tcp"/>
</instance_attributes><meta_attributes id="m"><nvpair id="m-a" name="allow-migrate" value="true"/></meta_attributes>
<operations><op id="o" name="migrate_to" interval="0s" timeout="120s"/></operations></primitive></resources>
<constraints></constraints></configuration><status>{status}</status></cib>"""
FAILED = """\
<node_state id="1" uname="n1"><lrm id="1"><lrm_resources><lrm_resource id="web1"><lrm_rsc_op id="web1_migrate_to_0"
operation="migrate_to" call-id="{call}" rc-code="1" op-status="0" exit-reason="{reason}"/>
</lrm_resource></lrm_resources></lrm></node_state>"""
MOVES = Progress(
    elapsed_s=1.0, total_mib=256, processed_mib=20, remaining_mib=200, speed_mib_s=100, dirty_mib_s=0, round=1,
    downtime_ms=0, throttle=0, post_copy_requests=0, setup_ms=10, is_post_copy=False,
)  # fmt: skip


def format_status(*nodes, pending=""):
    inside = "".join(f'<node name="{node}"/>' for node in nodes)
    word = f' pending="{pending}"' if pending else ""
    return (
        '<pacemaker-result><summary><current_dc present="true" with_quorum="true"/></summary><nodes>'
        + "".join(f'<node name="{n}" online="true" standby="false" unclean="false"/>' for n in ("n1", "n2", "n3"))
        + '</nodes><resources><resource id="web1" resource_agent="ocf:kvmha:VirtualDomain" role="Started" '
        f'active="{"true" if nodes else "false"}" failed="false"{word}>{inside}</resource></resources>'
        "</pacemaker-result>"
    )


class Answers:
    """The answers that n1 gets about web1: of its commands, and of the libvirt ``here`` and ``there``."""

    def __init__(self, mocker):
        self.host = FakeHost()
        self.here = mocker.Mock()
        self.there = mocker.Mock()
        self.host.files["/etc/web1.xml"] = f"<domain><name>web1</name><uuid>{UUID}</uuid></domain>".encode()
        for node in ("n1", "n2", "n3"):
            self.host.commands["crm_resource", "--refresh", "--resource", "web1", "--node", node] = ""
        self.host.commands["crm_resource", "--wait", "--timeout=10s"] = ""
        self._cib = CIB
        mocker.patch(
            "kvmha.actions.guest_config.guest_resource.Libvirt",
            lambda _host, uri, _left: self.here if ":///" in uri else self.there,
        )
        mocker.patch.object(cib, "apply_edit")
        self.there.outcome.return_value = None
        self.show("n1")
        self.context = MigrationContext(self.host)

    def show(self, *nodes, pending="", failure=None, call=9, here="booted", there=None, job=None):
        """Script one whole observation: ``here`` and ``there`` are libvirt's reasons for a guest that runs."""
        status = "" if failure is None else FAILED.format(call=call, reason=failure)
        self.host.commands[crm_mon.ARGV] = format_status(*nodes, pending=pending)
        self.host.commands[cib.query_argv()] = self._cib.format(status=status)
        self.here.progress.return_value = job
        for libvirt, reason in ((self.here, here), (self.there, there)):
            seen = SimpleNamespace(state="running", reason=reason)
            libvirt.domain.return_value = reason and SimpleNamespace(is_active=True, seen=seen)

    def make_move(self, **options):
        return PacemakerMove(self.context, GuestResource(self.context, "web1"), "n2", **options)
