"""A batch of random tapes. Python plays them under the oracle, unless the adapter can play them by itself.

In that case the oracle judges two kinds of tapes: the suspicious ones, and those with kinds of steps that it has not
seen yet, because only the oracle notices a false guard or a neglected duty.
"""

import math
from collections.abc import Iterable
from contextlib import suppress

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import UnsupportedSetupError
from raftproof.adapter.recovery import FULL_PATIENCE, LEADER_TEST_CHANCE, recover
from raftproof.adapter.replay import END_OF_RUN, FinishedRun, replay
from raftproof.adapter.suite.collecting import RunCollector
from raftproof.adapter.suite.parts import TapePart
from raftproof.adapter.suite.results import PLAYED_STEPS_PER_REQUEST
from raftproof.adapter.tapes.corpus import Corpus
from raftproof.adapter.tapes.features import DEVIATIONS, RELATIONS, Sighting, play_with_features
from raftproof.adapter.tapes.kits import HANG, KitPlayer, PlayedTape, PlayFailure
from raftproof.adapter.tapes.operations import Tape
from raftproof.adapter.tapes.suspicions import Suspect, TapeReducer, suspect_of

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

EXAGGERATIONS = 40
EXAGGERATION_SHARE = 0.2
"""A slow recovery is often just short of a stall. So the first one in a batch gets this many variants, within this
share of the budget."""

MAX_DISMISSALS = 3
"""A batch does not judge a tape that resembles this many false alarms."""


class TapeSearch:
    """Writes, plays and judges the tapes of one batch."""

    def __init__(self, runs: RunCollector, part: TapePart) -> None:
        self._runs = runs
        self._result = runs.result
        self._generator = part.generator(runs.rng)
        self._earlier_corpus = runs.batch.corpus or Corpus()
        self._corpus = self._earlier_corpus.copy()
        can = part.capabilities.can
        # A kit cannot replace a timeout by ticks.
        can_play = "play" in can and (part.setup.options.ticks or "own_timers" not in can)
        self._kit = KitPlayer(runs.adapter, self._count_played) if can_play else None
        self._suspects = set(runs.batch.knowledge.suspects)
        self._waiting: list[tuple[Tape, PlayedTape]] = []
        """The suspicious tapes that have not been followed up yet."""
        self._raised = {suspect.suspicion for suspect in self._suspects}
        self._false_alarms: list[Suspect] = []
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
        result, budget = self._result, self._runs.batch.requests
        affordable = (budget - result.cost) * PLAYED_STEPS_PER_REQUEST / USUAL_TAPE_STEPS
        written = [self._write() for _ in range(max(1, min(TAPES_PER_REQUEST, int(affordable))))]
        for (tape, since), played in zip(written, self._play(kit, [tape for tape, _ in written]), strict=False):
            if not played.suspicion:
                self._corpus.add(tape, played.features, since)
        self._follow_up_all(kit)
        while self._judging_cost <= JUDGED_SHARE * min(result.cost, budget) and self._may_judge():
            cost = result.cost
            tape = self._choose_for_oracle(kit) or self._write()[0]
            _, sightings = self._judge(tape)
            self._corpus.add(tape, (sighting for sighting in sightings if sighting.family == DEVIATIONS))
            self._judging_cost += result.cost - cost
            self._follow_up_all(kit)

    def _play(self, kit: KitPlayer, tapes: list[Tape]) -> list[PlayedTape]:
        results = kit.play(tapes)
        self._result.played_tapes += len(results)
        self._note_suspicious(zip(tapes, results, strict=False))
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

    # Suspicions

    def _note_suspicious(self, results: Iterable[tuple[Tape, PlayedTape]]) -> None:
        self._waiting += [(tape, played) for tape, played in results if played.suspicion and not played.has_no_response]

    def _follow_up_all(self, kit: KitPlayer) -> None:
        """Follow up the short tapes first. A hang ends the batch, so the kit's failures come last."""
        while self._waiting or kit.failures:
            self._result.suspicions["raised"] += 1
            cost = self._result.cost
            if self._waiting:
                self._waiting.sort(key=lambda each: each[0].length)
                self._follow_up(kit, *self._waiting.pop(0))
            else:
                self._trace_failure(kit.failures.pop(0))
            self._suspicion_cost += self._result.cost - cost

    def _follow_up(self, kit: KitPlayer, tape: Tape, played: PlayedTape) -> None:
        """Decide whether a suspicious tape is worth the oracle's time, and if so, reduce it and have it judged."""
        runs, suspect = self._runs, suspect_of(tape, played.suspicion)
        self._raised.add(played.suspicion)
        is_faulty = runs.has_violation or runs.batch.knowledge.patterns
        share = SECOND_LOOK_SHARE if suspect.is_explained_by(self._suspects) else SUSPICION_SHARE
        is_spent = self._suspicion_cost > share * runs.batch.requests or not runs.may_go_on(math.inf)
        if (is_faulty and is_spent) or self._result.is_silent:
            return
        if sum(map(suspect.resembles, self._false_alarms)) >= MAX_DISMISSALS:
            self._result.suspicions["like dismissed"] += 1
            return
        [repeated] = kit.play([tape], FULL_PATIENCE)
        if repeated.has_no_response:
            return  # `kit.failures` has it
        if repeated.suspicion:
            self._reduce_and_confirm(kit, tape, played.suspicion)
        elif played.down is not None:
            self._result.suspicions["only slow"] += 1
            if self._result.suspicions["only slow"] == 1:
                self._exaggerate(kit, tape)
        else:
            self._doubt(played.suspicion, f'the kit reported "{played.suspicion}" only once for {described(tape)}')

    def _exaggerate(self, kit: KitPlayer, tape: Tape) -> None:
        budget = self._result.cost + EXAGGERATION_SHARE * self._runs.batch.requests
        for _ in range(EXAGGERATIONS):
            if self._runs.may_go_on(budget):
                self._play(kit, [self._generator.exaggerate(tape)])

    def _reduce_and_confirm(self, kit: KitPlayer, tape: Tape, suspicion: str) -> None:
        reducer = TapeReducer(kit, tape, suspicion)
        reduced = reducer.reduce_ingredients()
        if suspect_of(reduced, suspicion) not in self._suspects:
            reduced = reducer.reduce_fully()
        self._note_suspicious(each for other, each in reducer.by_products.items() if other not in self._raised)
        if suspect_of(reduced, suspicion) in self._suspects:
            return
        # The reduction may have turned a stall into a recovery that is only slow.
        confirmed = next((each for each in dict.fromkeys((reduced, tape)) if self._confirm(kit, each)), None)
        self._note_verdict(suspect_of(confirmed or reduced, suspicion), confirmed is not None)

    def _confirm(self, kit: KitPlayer, tape: Tape) -> bool:
        """Replay the events of a suspicious tape under the oracle, and return whether they violate a property."""
        [played] = kit.play([tape], FULL_PATIENCE, with_events=True)
        if not played.suspicion or played.has_no_response:
            return False
        run = replay(self._runs.adapter, played.schedule(tape), patience=self._runs.patience)
        self._result.recoveries += played.down is not None
        self._runs.add_run(run)
        if played.is_panic and run.cluster.violation is None:  # a monitor may be wrong, but a panic has happened
            self._doubt(played.suspicion, f'"{played.suspicion}" in {described(tape)}, but not with single requests')
        return run.cluster.violation is not None

    def _trace_failure(self, failure: PlayFailure) -> None:
        """Judge a tape that has ended or blocked the adapter. The kit cannot report its events, so Python plays it."""
        suspicion, error, tape = failure
        if tape is None:
            self._doubt(suspicion, f"{suspicion} when it plays several tapes, but with none of them alone: {error}")
        elif suspicion == HANG or not suspect_of(tape, suspicion).is_explained_by(self._suspects):
            has_failed, _ = self._judge(tape)
            self._note_verdict(suspect_of(tape, suspicion), has_failed)
            if not has_failed:
                text = f"{suspicion} when it plays {described(tape)}, but not with single requests: {error}"
                self._doubt(suspicion, text)
        if suspicion == HANG:
            self._result.hangs += 1
            self._result.is_silent = True

    def _note_verdict(self, suspect: Suspect, is_confirmed: bool) -> None:
        self._result.suspicions["confirmed" if is_confirmed else "dismissed"] += 1
        if is_confirmed:
            self._result.suspects.add(suspect)
            self._suspects.add(suspect)
        else:
            self._false_alarms.append(suspect)

    def _doubt(self, suspicion: str, text: str) -> None:
        """Keep the run from being accepted, because something went wrong that no schedule shows."""
        self._result.doubts.setdefault(suspicion, text)


def described(tape: Tape) -> str:
    return f"the tape {tape.code.hex()} ({tape.setup}, seed {tape.setup.seed})"
