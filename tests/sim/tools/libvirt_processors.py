"""The processor of a node as its libvirt 9.0 describes it, with a few of the models of libvirt's map."""

from __future__ import annotations

from tests.sim.programs import NotPlayed
from tests.sim.tools import libvirt_xml
from tests.sim.tools.libvirt_constants import libvirtError

_KVM64 = "apic clflush cmov cx16 cx8 de fpu fxsr lm mca mce mmx msr mtrr nx pae pat pge pni pse pse36 sep sse sse2"
_NEHALEM = f"{_KVM64} lahf_lm popcnt sse4.1 sse4.2 ssse3"

MODELS = {
    name: frozenset(f"{features} syscall tsc".split())
    for name, features in (
        ("kvm64", _KVM64), ("qemu64", f"{_KVM64} svm"), ("Nehalem", _NEHALEM), ("Westmere", f"{_NEHALEM} aes"),
    )
}  # fmt: skip

FEATURES = frozenset(("hypervisor", "pcid", "pclmuldq")).union(*MODELS.values())


class Processor:
    """A part of a node. A test may change it while the node runs no guest."""

    def __init__(self, _node):
        self.model = "Westmere"
        self.vendor = "Intel"
        self.more = {"hypervisor", "pclmuldq"}

    def format_capabilities(self):
        """Return the element ``<cpu>`` of the domain capabilities."""
        host_model = _format(self.model, self.vendor, self.more, ())
        models = "".join(f"<model>{name}</model>" for name in MODELS)
        modes = (("host-model", host_model), ("custom", models))
        inner = "".join(f"<mode name='{name}' supported='yes'>{text}</mode>" for name, text in modes)
        return f"<cpu>{inner}</cpu>"


def _read(cpu):
    model = cpu.findtext("model")
    if model not in MODELS:
        raise NotPlayed(f"the processor {model}")
    for name in (each.get("name") for each in cpu.findall("feature") if each.get("policy") is None):
        if name not in FEATURES:
            raise libvirtError("INTERNAL_ERROR", f"Unknown CPU feature {name}", "CPU")
    named = {
        policy: {each.get("name") for each in cpu.findall(f"feature[@policy='{policy}']")}
        for policy in ("require", "disable")
    }
    return model, cpu.findtext("vendor"), (MODELS[model] | named["require"]) - named["disable"]


def _format(model, vendor, required, disabled):
    parts = [f"<model fallback='forbid'>{model}</model>", f"<vendor>{vendor}</vendor>" if vendor else ""]
    for policy, names in (("require", required), ("disable", disabled)):
        parts += [f"<feature policy='{policy}' name='{name}'/>" for name in sorted(names)]
    return "".join(parts)


def baseline(texts, *, expands):
    """Return the processor that all of these have, by the model of the one with the fewest features."""
    cpus = sorted((_read(libvirt_xml.parse(text)) for text in texts), key=lambda cpu: len(MODELS[cpu[0]]))
    if len({vendor for _model, vendor, _features in cpus} - {None}) > 1:
        raise libvirtError("OPERATION_FAILED", "CPU vendors do not match", "CPU")
    (model, vendor, _) = cpus[0]
    common = frozenset.intersection(*(features for _model, _vendor, features in cpus))
    inner = _format(model, vendor, common if expands else common - MODELS[model], MODELS[model] - common)
    return f"<cpu mode='custom' match='exact'>{inner}</cpu>"
