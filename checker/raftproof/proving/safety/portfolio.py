"""A portfolio of Z3 strategies, tried in order. Only the answer "unsat" counts as a proof.

Which strategy finds a proof depends on the query and the version of Z3; the proved proposition does not. A certificate
stores a strategy and hypotheses for each obligation, to prove it quickly. It is only a cache: every obligation is still
proved by Z3 each time, and obligations without a stored proof are searched for.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import z3

from raftproof.common.saved_files import FileKind, read_saved
from raftproof.proving.safety.obligations import EncodedObligation, Encoding, Obligation, nearby_hypotheses
from raftproof.proving.safety.z3_encoding import Symbolic
from raftproof.proving.z3_queries import answer_of
from raftspec.logic import Specification


@dataclass(frozen=True)
class Strategy:
    """A way to ask Z3: an encoding and a solver configuration.

    `patterns`: instantiate quantifiers by the specification's patterns; otherwise Z3 chooses its own. `simple`: use the
    solver without preprocessing. `models`: also use model-based instantiation (MBQI).
    """

    name: str
    patterns: bool
    simple: bool
    models: bool

    def solver(self, seed: int) -> Any:
        solver = z3.SimpleSolver() if self.simple else z3.Solver()
        solver.set("mbqi", self.models)
        solver.set("random_seed", seed)
        return solver


STRATEGIES = {
    strategy.name: strategy
    for strategy in (
        Strategy("patterns, models", patterns=True, simple=True, models=True),
        Strategy("patterns, preprocessed", patterns=True, simple=False, models=False),
        Strategy("patterns", patterns=True, simple=True, models=False),
        Strategy("own patterns", patterns=False, simple=True, models=False),
        Strategy("own patterns, preprocessed", patterns=False, simple=False, models=False),
        Strategy("own patterns, models", patterns=False, simple=True, models=True),
    )
}
"""The solver configurations by name, in the order in which they are tried."""

SHORT_RLIMIT = 1_000_000
MEDIUM_RLIMIT = 4_000_000
LONG_RLIMIT = 20_000_000
"""The Z3 resource limit per strategy in the last attempt. SHORT_RLIMIT and MEDIUM_RLIMIT apply to the earlier ones.

Measured with Z3 5.5: a new proof takes at most 0.7 million, a stored one 0.1 million.
"""

NEARBY_RLIMIT = 100_000
"""The Z3 resource limit for the first attempt at an obligation, which uses only closely related hypotheses."""

SEEDS = (0, 1, 2)
SETTLED_RLIMIT = 500_000
"""The Z3 resource limit within which a proof must succeed, for every seed, to be stored in the certificate."""


class Proof(NamedTuple):
    """A proof: the strategy and the sufficient hypotheses, without the axioms."""

    strategy: str
    support: tuple[str, ...]


class Portfolio:
    """Proves the obligations of a specification."""

    def __init__(self, specification: Specification) -> None:
        self._specification = specification
        self._encodings = {patterns: Encoding(specification, Symbolic(patterns)) for patterns in (True, False)}

    def search(self, obligation: Obligation, *rlimits: int) -> Proof | None:
        """Search for a proof; return None if there is none.

        Every strategy is tried with the first limit, then every one with the next.
        """
        # Among all hypotheses, Z3 can instantiate those about logs without end. Whether it finds even an easy proof
        # then depends on luck. So the hypotheses about other functions are omitted at first.
        first = next(iter(STRATEGIES.values()))
        nearby = nearby_hypotheses(self._specification, obligation)
        if is_proved(self._posed(obligation, first), nearby, first, NEARBY_RLIMIT):
            return Proof(first.name, nearby)
        for rlimit, strategy in product(rlimits, STRATEGIES.values()):
            posed = self._posed(obligation, strategy)
            if is_proved(posed, posed.hypotheses, strategy, rlimit):
                return Proof(strategy.name, tuple(posed.hypotheses))
        return None

    def replay(self, obligation: Obligation, known: Proof) -> Proof | None:
        """Repeat a known proof; return None if it fails."""
        strategy = STRATEGIES.get(known.strategy)
        if strategy is None:
            return None
        posed = self._posed(obligation, strategy)
        is_posed_alike = set(known.support) <= set(posed.hypotheses)
        return known if is_posed_alike and is_proved(posed, known.support, strategy, MEDIUM_RLIMIT) else None

    def settled(self, obligation: Obligation, found: Proof) -> Proof:
        """Return a proof from few hypotheses that does not depend on Z3's random seed.

        If no strategy finds one, return the given proof; replaying it may then take as long as a search.
        """
        for strategy in sorted(STRATEGIES.values(), key=lambda strategy: strategy.name != found.strategy):
            posed = self._posed(obligation, strategy)
            support = few_hypotheses(posed, found.support, strategy)
            if support is not None and all(is_proved(posed, support, strategy, SETTLED_RLIMIT, seed) for seed in SEEDS):
                return Proof(strategy.name, support)
        return found

    def _posed(self, obligation: Obligation, strategy: Strategy) -> EncodedObligation:
        return self._encodings[strategy.patterns].posed(obligation)


def few_hypotheses(posed: EncodedObligation, among: Iterable[str], strategy: Strategy) -> tuple[str, ...] | None:
    """Return the names of sufficient hypotheses `among` these (Z3's unsat core), or None without a proof."""
    solver = strategy.solver(SEEDS[0])
    labels = {f"hypothesis {number}": name for number, name in enumerate(among)}
    for label, name in labels.items():
        solver.assert_and_track(posed.hypotheses[name], label)
    solver.add(*posed.axioms, z3.Not(posed.goal))
    if answer_of(solver, MEDIUM_RLIMIT, assertions=None) != z3.unsat:
        return None
    return tuple(sorted(labels[str(label)] for label in solver.unsat_core()))


def is_proved(posed: EncodedObligation, support: Iterable[str], strategy: Strategy, rlimit: int, seed: int = 0) -> bool:
    """Return whether Z3 proves the goal from the axioms and the given hypotheses."""
    solver = strategy.solver(seed)
    assertions = (*posed.axioms, *(posed.hypotheses[name] for name in support), z3.Not(posed.goal))
    solver.add(*assertions)
    return bool(answer_of(solver, rlimit, assertions=assertions, title=posed.title) == z3.unsat)


# Stored proofs

CERTIFICATE_SCHEMA = FileKind.CERTIFICATE.format

BUILT_IN_CERTIFICATE = Path(__file__).with_name("certificate.json")
"""The path of the stored certificate for the unchanged specification."""

Certificate = Mapping[str, Proof]
"""The stored proof of each obligation, by the obligation's key."""


class CertificateDocument(msgspec.Struct):
    """A certificate as it is written."""

    schema: str
    solver: str
    proofs: dict[str, Proof]


def load_certificate(path: Path = BUILT_IN_CERTIFICATE) -> Certificate:
    """Read a certificate. Raises UsageError if the file cannot be read, FormatError if it is invalid."""
    return read_saved(path, FileKind.CERTIFICATE, CertificateDocument).proofs


def certificate_text(certificate: Certificate) -> str:
    """Return a certificate as JSON, with each proof on one line, so that a diff shows which proofs have changed."""
    proofs = [f"    {json.dumps(key)}: {json.dumps(proof)}" for key, proof in certificate.items()]
    lines = [
        "{",
        f'  "schema": "{CERTIFICATE_SCHEMA}",',
        f'  "solver": "Z3 {z3.get_version_string()}",',
        '  "proofs": {',
        ",\n".join(proofs),
        "  }",
        "}",
    ]
    return "\n".join(lines) + "\n"
