"""What processor and machine types the libvirt of a node can give a guest."""

from __future__ import annotations

from kvmha.tools.libvirt.connection import Connection

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Sequence
    from typing import Any
    from xml.etree.ElementTree import Element

    from kvmha.policy.hosts.processors import Cpu, CpuComparison, NodeProcessor

ARCH = "x86_64"

CHIPSETS = ("pc", "q35")

PROBE_LIMIT = 30.0
"""Seconds for one question: QEMU may have to be asked for its abilities first."""


class ProcessorQueries(Connection):
    """Questions that change nothing. A connection that is read-only may not put them."""

    def processor(self, kind: str = "", models: Collection[str] = ()) -> NodeProcessor | None:
        """Return what guests of a type can have; by default under KVM, if the node has it.

        The answer has the features of those ``models`` that libvirt knows. None is for a node that does not run such
        guests, or whose libvirt has no model for its processor.
        """
        from kvmha.policy.hosts.processors import EMULATED, KVM, NodeProcessor, list_features
        from kvmha.tools.domain.processor import read_cpu

        def query(libvirt: Any, connection: Any, kind: str) -> NodeProcessor | None:
            answers = (_query_capabilities(libvirt, connection, chipset, kind) for chipset in CHIPSETS)
            found = [answer for answer in answers if answer is not None]
            host_model = read_cpu(found[0].find("cpu/mode[@name='host-model']") if found else None)
            if not host_model.model:
                return None
            known = sorted(each.text or "" for each in found[0].findall("cpu/mode[@name='custom']/model"))
            features = list_features(host_model, _expand(libvirt, connection, host_model.model))
            real = read_cpu(_query_host_cpu(connection) if kind == KVM else None)
            of_host = list_features(real, _expand(libvirt, connection, real.model)) if real.model else None
            return NodeProcessor(
                kind=kind,
                libvirt_version=connection.getLibVersion(),
                host_model=host_model,
                features=tuple(sorted(features)),
                of_host_only=None if of_host is None else tuple(sorted(of_host - features)),
                models=tuple(known),
                machines=tuple(answer.findtext("machine") or "" for answer in found),
                model_features={name: _expand(libvirt, connection, name) for name in known if name in models},
            )

        def query_best(libvirt: Any, connection: Any) -> NodeProcessor | None:
            return query(libvirt, connection, kind or KVM) or (None if kind else query(libvirt, connection, EMULATED))

        return self._call(query_best, limit=PROBE_LIMIT)

    def baseline(self, kind: str, cpus: Sequence[Cpu]) -> Cpu:
        """Return the model that these host-models have in common; this node's has to be among them.

        Raises LibvirtError, also for two vendors and for a name that only a later libvirt knows.
        """
        from kvmha.tools.domain.processor import format_cpu

        texts = [format_cpu(cpu) for cpu in cpus]
        return self._call(
            lambda _libvirt, connection: _parse(connection.baselineHypervisorCPU(None, ARCH, None, kind, texts, 0)),
            limit=PROBE_LIMIT,
        )

    def compare_cpu(self, definition: str, source: ProcessorQueries | None = None) -> CpuComparison | None:
        """Return what a guest that runs on ``source``, by default here, would lose on this node. Raises LibvirtError.

        None is for a guest whose definition names no processor, and for a libvirt that has no model of its node's.
        """
        from kvmha.policy.hosts import processors
        from kvmha.tools.domain import parse_tree
        from kvmha.tools.domain.processor import parse_cpu

        source = source or self
        cpu = parse_cpu(definition)
        kind = parse_tree(definition).get("type", "")
        if cpu.mode == processors.CUSTOM and not cpu.model:
            return None
        here = source.processor(kind, (cpu.model,))
        there = self.processor(kind)
        if here is None or there is None or (cpu.mode == processors.CUSTOM and cpu.model not in here.model_features):
            return None
        return processors.compare(cpu, here, there)

    def list_model_features(self, model: str) -> tuple[str, ...]:
        """Return the features of a model that this libvirt knows. Raises LibvirtError."""
        return self._call(lambda libvirt, connection: _expand(libvirt, connection, model))

    def knows_feature(self, name: str) -> bool:
        """Tell whether this libvirt has a feature of that name, which it checks only at a guest's start."""

        def query(libvirt: Any, connection: Any) -> bool:
            cpu = f"<cpu><arch>{ARCH}</arch><model>kvm64</model><feature name='{name}'/></cpu>"
            try:
                connection.baselineCPU([cpu], 0)
            except libvirt.libvirtError as error:
                if "unknown cpu feature" in str(error).lower():
                    return False
                raise
            return True

        return self._call(query)


def _query_capabilities(libvirt: Any, connection: Any, chipset: str, kind: str) -> Element | None:
    from xml.etree import ElementTree

    try:
        return ElementTree.fromstring(connection.getDomainCapabilities(None, ARCH, chipset, kind, 0))
    except libvirt.libvirtError as error:
        if error.get_error_code() in (libvirt.VIR_ERR_INVALID_ARG, libvirt.VIR_ERR_CONFIG_UNSUPPORTED):
            return None
        raise


def _query_host_cpu(connection: Any) -> Element | None:
    from xml.etree import ElementTree

    return ElementTree.fromstring(connection.getCapabilities()).find("host/cpu")


def _expand(libvirt: Any, connection: Any, model: str) -> tuple[str, ...]:
    """Return the features of a model; the baseline of the hypervisor would leave out those that this node lacks."""
    cpu = f"<cpu><arch>{ARCH}</arch><model>{model}</model></cpu>"
    return _parse(connection.baselineCPU([cpu], libvirt.VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES)).required


def _parse(text: str) -> Cpu:
    from xml.etree import ElementTree

    from kvmha.tools.domain.processor import read_cpu

    return read_cpu(ElementTree.fromstring(text))
