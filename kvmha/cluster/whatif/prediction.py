"""One prediction for a cluster, live or saved, and its entry in the journal of decisions."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.cluster_source import ClusterFiles
from kvmha.cluster.whatif.simulation import Simulation
from kvmha.host import Host
from kvmha.policy import migration_prediction
from kvmha.policy.recovery.whatif_answer import STAYS, Answer
from kvmha.problem import BAD
from kvmha.store import decision_journal
from kvmha.tools.pacemaker import crm_simulate


def predict(host: Host, files: ClusterFiles, event_words: Sequence[str]) -> Answer:
    """Return what the events do to a cluster, and record the prediction. Raises UserError, CommandError."""
    with crm_simulate.temporary_folder() as folder:
        source = cluster_source.load(files, host, folder)
        bandwidth = source.bandwidth or migration_prediction.DEFAULT_BANDWIDTH_MIB_S
        simulation = Simulation(host, source.text, read=source.read, folder=folder, bandwidth=bandwidth)
        answer = simulation.run(event_words)
    _record_decision(host, event_words, simulation, answer)
    return answer


def _record_decision(host: Host, event_words: Sequence[str], simulation: Simulation, answer: Answer) -> None:
    """Record the prediction with the scheduler's answers, so that a replay needs no scheduler."""
    alarms = [caution for phase in answer.phases for caution in phase.cautions if caution.level == BAD]
    affected = {fate.name for phase in answer.phases for fate in phase.fates if fate.how != STAYS}
    decision_journal.record(
        host,
        "whatif",
        {"asked": tuple(simulation.asked), "bandwidth": simulation.bandwidth},
        answer.phases,
        subject=f"what if {' '.join(event_words)}",
        summary=f"{alarms[0].subject}: {alarms[0].said}" if alarms else f"{len(affected)} affected, all recovered",
        guests=sorted(affected),
    )
