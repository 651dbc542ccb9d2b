"""Keep the random runs (tapes) that have reached rare states, so that new runs can continue from there.

As in a fuzzer, this collection is called the corpus. It stores one short tape for each coverage feature.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated

import msgspec

from raftimpl.core.raft import MAX_SERVERS
from raftproof.common.files import write_file
from raftproof.common.randomness import Rng
from raftproof.common.saved_files import FileKind, read_saved
from raftproof.judging.adapter.protocol import ClusterOptions, ClusterSetup
from raftproof.judging.adapter.tapes.features import FAMILIES, INPUTS, Count, FirstHit
from raftproof.judging.adapter.tapes.operations import OPERATION_BYTES, Tape

CORPUS_NAME = "corpus.json"

MAX_FEATURES = 100_000
MAX_KEPT_OPERATIONS = 120
"""The length of the longest tape that the corpus keeps. Longer ones cost memory, and mostly replay their prefix."""

MAX_SAVED_FEATURES = 25_000
"""How many coverage features the corpus file keeps, rarest first. The next run soon reaches the common ones again."""

REPLACEMENT_HITS = 4
REPLACEMENT_SLACK = 12
"""By how many operations a tape may be longer than a feature's stored tape, and replace it on every fourth hit.

Many states share a feature, and always continuing the same tape would explore only one of them.
"""

TOURNAMENT = 12
"""The number of randomly chosen features among which `Corpus.draw` picks the rarest."""

BASE_COST = 30
"""The fixed cost of extending a tape and testing liveness, in operations. The tape's own length is added to it."""


@dataclass
class Corpus:
    """The fuzzer's corpus: a short random run (tape) for each kind of state or transition (feature) seen so far.

    Attributes:
        hits: For each feature, the number of tapes that have reached it, plus the times it was chosen for extension.
        tapes: For each feature, a short tape that ends there.
        judged: The features that an adapter has reached by itself, and that the judge has then fully checked.
    """

    hits: Counter[int] = field(default_factory=Counter)
    tapes: dict[int, Tape] = field(default_factory=dict)
    judged: set[int] = field(default_factory=set)
    _families: list[list[int]] = field(default_factory=list, compare=False)

    def copy(self) -> Corpus:
        return Corpus(self.hits.copy(), self.tapes.copy(), self.judged.copy())

    def add(self, tape: Tape, first_hits: Iterable[FirstHit], since: int = 0) -> None:
        """Count the coverage that a tape has reached, and keep the prefixes that are a new or short way to reach it.

        A tape often extends an older one, and `since` is the index of its first new operation. Coverage before that
        index is not counted again.
        """
        for feature, position, events in first_hits:
            kept = self.tapes.get(feature)
            slack = REPLACEMENT_SLACK if self.hits[feature] % REPLACEMENT_HITS == 0 and position >= since else 0
            if kept is None or position + 1 < kept.length + slack:
                self._keep(feature, tape.prefix(position, events))
            if position >= since and feature in self.tapes:
                self.hits[feature] += 1

    def _keep(self, feature: int, tape: Tape) -> None:
        is_new = feature not in self.tapes
        if tape.length <= MAX_KEPT_OPERATIONS and not (is_new and len(self.tapes) >= MAX_FEATURES):
            self.tapes[feature] = tape
            if is_new and self._families:
                self._families[feature % FAMILIES].append(feature)

    def draw(self, rng: Rng) -> Tape | None:
        """Choose a tape to extend, preferring short tapes that end in rare states. Returns None if there are none.

        Coverage has several categories, such as inputs and memberships. We first pick a category at random, so that a
        large one cannot crowd out the others.
        """
        if not self._families:
            self._families = [
                [feature for feature in self.tapes if feature % FAMILIES == family] for family in range(FAMILIES)
            ]
        if not (families := list(filter(None, self._families))):
            return None
        family = rng.one_of(families)
        candidates = [rng.one_of(family) for _ in range(TOURNAMENT)]
        rarest = min(
            candidates, key=lambda feature: (1 + self.hits[feature]) * (BASE_COST + self.tapes[feature].length)
        )
        self.hits[rarest] += 1
        return self.tapes[rarest]

    def unjudged_inputs(self) -> list[int]:
        """Return the coverage ids of server inputs that were seen, but not yet checked against the specification."""
        return [feature for feature in self.tapes if feature % FAMILIES == INPUTS and feature not in self.judged]

    def news_since(self, earlier: Corpus) -> Corpus:
        """Return what has been added to this corpus since it was copied from `earlier`."""
        tapes = {feature: tape for feature, tape in self.tapes.items() if earlier.tapes.get(feature) is not tape}
        return Corpus(self.hits - earlier.hits, tapes, self.judged - earlier.judged)

    def merge(self, news: Corpus) -> None:
        for feature, tape in news.tapes.items():
            self._keep(feature, tape)
        self.judged |= news.judged & self.tapes.keys()
        self.hits.update({feature: hits for feature, hits in news.hits.items() if feature in self.tapes})


# The file that --save writes


class SavedTape(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A random run as it is stored in the corpus file.

    The run was kept because its last operation reaches certain coverage points. `hits` says how often each of those has
    been reached by any run, so that rare ones can be preferred.
    """

    members: Annotated[int, msgspec.Meta(ge=1, le=MAX_SERVERS)]
    spares: Annotated[int, msgspec.Meta(ge=0, le=MAX_SERVERS)]
    seed: Count
    options: ClusterOptions
    code: Annotated[bytes, msgspec.Meta(min_length=OPERATION_BYTES)]
    hits: dict[Count, Annotated[int, msgspec.Meta(ge=0)]]

    def __post_init__(self) -> None:
        if len(self.code) % OPERATION_BYTES:
            raise ValueError(f"expected a code of {OPERATION_BYTES} bytes for each operation")

    def setup(self, base: ClusterSetup) -> ClusterSetup:
        """Return the cluster setup for this tape. The kind of network is not saved, so it is taken from `base`."""
        return base.resized(self.members, self.spares)._replace(seed=self.seed, options=self.options)


class SavedCorpus(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of the corpus file. `runs` counts how many runs of the suite have contributed to it."""

    format: str = FileKind.CORPUS.format
    runs: Annotated[int, msgspec.Meta(ge=0)] = 0
    tapes: tuple[SavedTape, ...] = ()

    def restore(self, base: ClusterSetup, suits: Callable[[ClusterSetup], bool]) -> Corpus:
        """Load the saved tapes into a `Corpus`, skipping those for whose cluster setup `suits` returns False.

        The file does not store the kind of network, so that is taken from `base`.
        """
        corpus = Corpus()
        for saved in self.tapes:
            if suits(setup := saved.setup(base)):
                corpus.merge(Corpus(Counter(saved.hits), dict.fromkeys(saved.hits, Tape(setup, saved.code))))
        return corpus


def to_saved(corpora: Iterable[Corpus], runs: int, unused: Iterable[SavedTape] = ()) -> SavedCorpus:
    """Convert corpora to the format of the corpus file.

    `unused` contains saved tapes that this run could not use. They are kept because a later run may be able to.
    """
    hits: dict[Tape, dict[int, int]] = {}
    for corpus in corpora:
        for feature in sorted(corpus.tapes, key=corpus.hits.__getitem__)[:MAX_SAVED_FEATURES]:
            hits.setdefault(corpus.tapes[feature], {})[feature] = corpus.hits[feature]
    tapes = (
        SavedTape(len(setup.members), len(setup.spares), setup.seed, setup.options, code, its_hits)
        for (setup, code), its_hits in hits.items()
    )
    return SavedCorpus(runs=runs, tapes=(*tapes, *unused))


def read_corpus(path: Path) -> SavedCorpus:
    """Read a corpus file, or return an empty corpus if it does not exist. Raises UsageError or FormatError."""
    return read_saved(path, FileKind.CORPUS, SavedCorpus) if path.exists() else SavedCorpus()


def write_corpus(saved: SavedCorpus, path: Path) -> None:
    """Write a corpus file. Raises UsageError if that fails."""
    write_file(path, msgspec.json.encode(saved) + b"\n")
