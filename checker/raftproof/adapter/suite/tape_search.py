"""A batch of random tapes. Python plays them under the oracle, unless the adapter can play them by itself.

In that case the oracle judges two kinds of tapes: the suspicious ones, and those with kinds of steps that it has not
seen yet, because only the oracle notices a false guard or a neglected duty.
"""

import math
from collections import Counter
from contextlib import suppress

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import AdapterError, UnsupportedSetupError
from raftproof.adapter.recovery import FULL_PATIENCE, recover
from raftproof.adapter.replay import END_OF_RUN, FinishedRun, replay
from raftproof.adapter.suite.collecting import RunCollector
from raftproof.adapter.suite.parts import TapePart
from raftproof.adapter.suite.results import PLAYED_STEPS_PER_REQUEST
from raftproof.adapter.tapes.corpus import Corpus
from raftproof.adapter.tapes.features import DEVIATIONS, RELATIONS, Sighting, play_with_features
from raftproof.adapter.tapes.kits import CRASH, HANG, KitPlayer, PlayedTape
from raftproof.adapter.tapes.operations import Tape
from raftproof.adapter.tapes.suspicions import TapeReducer, suspect_of
from raftproof.oracle.errors import NoResponseError

TAPES_PER_REQUEST = 50
USUAL_TAPE_STEPS = 200

MIN_FEATURES = 600
"""A smaller corpus is not continued, or a short run would try only the few setups of its first tapes."""

JUDGED_SHARE = 0.2
"""The share of the budget for tapes that are judged although the kit has noticed nothing in them."""

JUDGING_CANDIDATES = 6

SECOND_LOOK_SHARE = 0.08
"""The share of the budget for suspicious tapes that a known bug may explain."""

SUSPICION_SHARE = 0.5
"""The share of the budget for all suspicious tapes, once the library is known to be faulty."""

RARE_HITS = 10
"""A state that tapes have reached this often gets a recovery of its own half of the time."""

LEADER_TEST_CHANCE = 0.4
"""The share of the recoveries that go on to test the idle leader, which takes about as long as the recovery itself."""

MAX_DISMISSALS = 3
"""A batch judges a suspicion only until the oracle has dismissed it this often."""


class TapeSearch:
    """Writes, plays and judges the tapes of one batch."""

    def __init__(self, runs: RunCollector, part: TapePart) -> None:
        self._runs = runs
        self._result = runs.result
        self._generator = part.generator(runs.rng)
        self._earlier_corpus = runs.batch.corpus or Corpus()
        self._corpus = self._earlier_corpus.copy()
        self._kit = KitPlayer(runs.adapter, self._count_played) if "play" in part.capabilities.can else None
        self._suspects = set(runs.batch.knowledge.suspects)
        self._waiting: list[tuple[Tape, str]] = []
        """The suspicious tapes that have not been followed up yet."""
        self._raised = {suspect.suspicion for suspect in self._suspects}
        self._dismissals: Counter[str] = Counter()
        self._judging_cost = 0.0
        self._suspicion_cost = 0.0

    def run(self) -> None:
        try:
            while self._generator.sizes and self._runs.may_go_on(self._runs.batch.requests):
                if self._kit is None:
                    self._play_under_oracle()
                else:
                    self._play_in_kit(self._kit)
        finally:
            self._result.corpus = self._corpus.news_since(self._earlier_corpus)

    def _write(self) -> tuple[Tape, int]:
        is_young = len(self._corpus.tapes) < MIN_FEATURES
        return self._generator.write(None if is_young else self._corpus.draw(self._runs.rng))

    def _count_played(self, steps: int) -> None:
        self._result.played_steps += steps

    def _judge(self, tape: Tape) -> tuple[bool, list[Sighting]]:
        """Play a tape under the oracle. Return whether the run has failed, and its features if it has not."""
        runs = self._runs
        size = len(tape.setup.members), len(tape.setup.spares)
        try:
            cluster = AdapterCluster(runs.adapter, tape.setup)
        except UnsupportedSetupError as error:
            self._generator.sizes.pop(size, None)
            self._result.refused_sizes[size] = error.reason
            return False, []
        sightings: dict[int, Sighting] = {}
        standstill = None
        with suppress(*END_OF_RUN):
            down = play_with_features(cluster, tape, sightings)
            if down is not None and cluster.violation is None:
                self._result.recoveries += 1
                standstill = recover(cluster, down, runs.patience, tests_leader=runs.rng.chance(LEADER_TEST_CHANCE))
        self._result.cluster_sizes.add(len(tape.setup.members))
        runs.add_run(FinishedRun(cluster, standstill))
        # The continuations of a tape that shows a bug would mostly show the same bug.
        return cluster.violation is not None, [] if cluster.violation else list(sightings.values())

    def _play_under_oracle(self) -> None:
        """Play one tape. Few tapes end in a rare state, so also test the recovery from its rarest state."""
        corpus = self._corpus
        tape, since = self._write()
        _, sightings = self._judge(tape)
        corpus.add(tape, sightings, since)
        relations = [sighting for sighting in sightings if sighting.family == RELATIONS and sighting.position >= since]
        if relations and self._runs.may_go_on(math.inf):
            feature, position, events = min(relations, key=lambda sighting: corpus.hits[sighting.feature])
            if self._runs.rng.chance(RARE_HITS / (RARE_HITS + corpus.hits[feature])):
                self._judge(self._generator.with_recovery(tape.prefix(position, events)))

    def _play_in_kit(self, kit: KitPlayer) -> None:
        result = self._result
        affordable = (self._runs.batch.requests - result.cost) * PLAYED_STEPS_PER_REQUEST / USUAL_TAPE_STEPS
        written = [self._write() for _ in range(max(1, min(TAPES_PER_REQUEST, int(affordable))))]
        for (tape, since), played in zip(written, self._play(kit, [tape for tape, _ in written]), strict=False):
            if not played.suspicion:
                self._corpus.add(tape, played.features, since)
        self._follow_up_all(kit)
        while self._judging_cost <= JUDGED_SHARE * result.cost and self._may_judge():
            cost = result.cost
            tape = self._choose_for_oracle(kit) or self._write()[0]
            _, sightings = self._judge(tape)
            self._corpus.add(tape, (sighting for sighting in sightings if sighting.family == DEVIATIONS))
            self._judging_cost += result.cost - cost
            self._follow_up_all(kit)

    def _play(self, kit: KitPlayer, tapes: list[Tape]) -> list[PlayedTape]:
        results = kit.play(tapes)
        self._result.played_tapes += len(results)
        self._waiting += [(tape, each.suspicion) for tape, each in zip(tapes, results, strict=False) if each.suspicion]
        return results

    def _may_judge(self) -> bool:
        return bool(self._generator.sizes) and self._runs.may_go_on(math.inf)

    def _choose_for_oracle(self, kit: KitPlayer) -> Tape | None:
        """Of a few tapes that continue an unjudged kind of step, return the one with the most such kinds per step."""
        corpus, rng = self._corpus, self._runs.rng
        if not (unjudged := corpus.unjudged_inputs()):
            return None
        features = [rng.one_of(unjudged) for _ in range(JUDGING_CANDIDATES)]
        tapes = [self._generator.with_recovery(corpus.tapes[feature]) for feature in features]
        remaining = set(unjudged)
        gains = [
            ({feature, *remaining.intersection(sighting.feature for sighting in played.features)}, played.steps, tape)
            for feature, tape, played in zip(features, tapes, self._play(kit, tapes), strict=False)
        ]
        reached, _, best = max(gains, key=lambda gain: len(gain[0]) / (1 + gain[1]))
        corpus.judged |= reached
        return best

    def _follow_up_all(self, kit: KitPlayer) -> None:
        """Follow up the short tapes first. A hang ends the batch, so it comes last."""
        while self._waiting:
            tape, suspicion = min(self._waiting, key=lambda each: (each[1] == HANG, each[0].length))
            self._waiting.remove((tape, suspicion))
            self._raised.add(suspicion)
            self._result.suspicions["raised"] += 1
            cost = self._result.cost
            self._follow_up(kit, tape, suspicion)
            self._suspicion_cost += self._result.cost - cost

    def _follow_up(self, kit: KitPlayer, tape: Tape, suspicion: str) -> None:
        """Decide whether a suspicious tape is worth the oracle's time, and if so, reduce it and have it judged."""
        runs = self._runs
        is_explained = suspect_of(tape, suspicion).is_explained_by(self._suspects)
        is_faulty = runs.has_violation or runs.batch.knowledge.patterns
        share = SECOND_LOOK_SHARE if is_explained else SUSPICION_SHARE
        if suspicion == HANG or (suspicion == CRASH and not is_explained):
            self._trace_failure(tape, suspicion)
        elif is_faulty and (self._suspicion_cost > share * runs.batch.requests or not runs.may_go_on(math.inf)):
            return
        elif self._dismissals[suspicion] >= MAX_DISMISSALS:
            self._result.suspicions["like dismissed"] += 1
        elif suspicion != CRASH and kit.play([tape], FULL_PATIENCE)[0].suspicion:  # or the library was only slow
            self._reduce_and_confirm(kit, tape, suspicion)

    def _reduce_and_confirm(self, kit: KitPlayer, tape: Tape, suspicion: str) -> None:
        reducer = TapeReducer(kit, tape, suspicion)
        reduced = reducer.reduce_ingredients()
        if suspect_of(reduced, suspicion) not in self._suspects:
            reduced = reducer.reduce_fully()
        self._waiting += [(other, text) for text, other in reducer.by_products.items() if text not in self._raised]
        if suspect_of(reduced, suspicion) in self._suspects:
            return
        # The reduction may have turned a stall into a recovery that is only slow.
        confirmed = next((each for each in dict.fromkeys((reduced, tape)) if self._confirm(kit, each)), None)
        self._note_verdict(confirmed or tape, suspicion, confirmed is not None)

    def _confirm(self, kit: KitPlayer, tape: Tape) -> bool:
        """Replay the events of a suspicious tape under the oracle, and return whether they violate a property."""
        [played] = kit.play([tape], FULL_PATIENCE, with_events=True)
        if not played.suspicion:
            return False
        run = replay(self._runs.adapter, played.schedule(tape), patience=self._runs.patience)
        self._result.recoveries += played.down is not None
        self._runs.add_run(run)
        return run.cluster.violation is not None

    def _trace_failure(self, tape: Tape, suspicion: str) -> None:
        """Judge a tape that has ended or blocked the adapter. The kit cannot report its events, so Python plays it."""
        self._result.hangs += suspicion == HANG
        has_failed, _ = self._judge(tape)
        self._note_verdict(tape, suspicion, has_failed)
        if not has_failed:  # the failure is real, so the run must not be accepted
            text = f"{suspicion} when it plays the tape {tape.code.hex()} with {tape.setup} and the seed"
            text += f" {tape.setup.seed}, but not when it gets the same tape as single requests"
            raise NoResponseError(text) if suspicion == HANG else AdapterError(text)

    def _note_verdict(self, tape: Tape, suspicion: str, is_confirmed: bool) -> None:
        self._result.suspicions["confirmed" if is_confirmed else "dismissed"] += 1
        if is_confirmed:
            self._result.suspects.add(suspect_of(tape, suspicion))
            self._suspects |= self._result.suspects
        else:
            self._dismissals[suspicion] += 1
