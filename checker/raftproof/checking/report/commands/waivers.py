"""What a report says about waivers: which ones a design has, and how it could waive a finding."""

from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, ResultData, SimulationData
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.properties.reachability import ESSENTIAL_SITUATIONS, SITUATIONS
from raftproof.checking.raft.properties.refinement import last_step
from raftproof.checking.raft.properties.waivers import MAJORITY_STORAGE, SEEN_BY_CLIENTS, waived_names, waivers_of
from raftproof.checking.raft.stages.deviations import is_deviation, kind_of_deviation
from raftproof.common.report.model import Block, Paragraph
from raftproof.common.wording import listed, listed_briefly, printable
from raftspec.properties import ACKNOWLEDGED_WRITES_ARE_NEVER_LOST, CATALOGUE, ELECTION_SAFETY, LEADER_COMPLETENESS

RARELY_INTENDED = (ELECTION_SAFETY.name, LEADER_COMPLETENESS.name)
"""The properties that can be waived, but whose violation is so rarely intended that no report suggests it."""


def waivers_text(design: Description, verbose: bool) -> str:
    """Return the names of the waivers, and if `verbose` their reasons. Without waivers, return no text."""
    waivers = waivers_of(design)
    if verbose:
        return "\n".join(printable(f"{name}: {reason}") for name, reason in waivers)
    return listed_briefly([printable(f'"{waiver.name}"') for waiver in waivers]) if waivers else ""


def waivers_document(design: Description) -> dict[str, dict[str, str]]:
    """Return the field that a JSON report has only for a design with waivers."""
    return {"waivers": dict(waivers_of(design))} if waivers_of(design) else {}


def waiver_advice(result: ResultData | SimulationData, design: Description) -> list[Block]:
    """Return how a user's own rules could declare a finding or the missing situations as intended, if they may."""
    if design.mutant or not design.location:
        return []
    if found := result.counterexample or result.deviation:
        names = [waiver_for(found, Bounds.from_dict(result.bounds), design)]
    else:
        missing = [checked.name for checked in result.properties if checked.verdict == "missing"]
        is_idle = any(name in ESSENTIAL_SITUATIONS for name in missing)
        names = [] if is_idle else [name for name in missing if name in SITUATIONS]
    if not (quoted := [f'"{name}"' for name in names if name]):
        return []
    intention = "commits on fewer disks than a majority" if names == [MAJORITY_STORAGE] else "intends this"
    return [Paragraph(f"If your design {intention}, waive {listed(quoted)}: see `raftproof docs guides/designs`.")]


def waiver_for(found: Counterexample, bounds: Bounds, design: Description) -> str | None:
    if is_deviation(found):
        return kind_of_deviation(last_step(found), bounds, design)
    if found.violated == ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name and MAJORITY_STORAGE not in waived_names(design):
        return MAJORITY_STORAGE
    is_internal = found.violated in CATALOGUE and found.violated not in (*SEEN_BY_CLIENTS, *RARELY_INTENDED)
    return found.violated if is_internal else None
