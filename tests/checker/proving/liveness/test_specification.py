"""The statements about reachable states are proved, and their proofs can fail.

After a change of the specification, `pytest --rewrite` on this file renews the certificate.
"""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from raftproof.proving.interpreter.path import path
from raftproof.proving.liveness import specification, state_lemmas, state_proofs
from raftproof.proving.safety.obligations import EncodedObligation
from raftproof.proving.safety.portfolio import STRATEGIES, Proof, certificate_text, few_hypotheses, load_certificate
from raftspec.logic import TRUE
from tests.checker.proving.safety.controls.changing import with_guards
from tests.support.sizes import sized

PATTERNS = [strategy for strategy in STRATEGIES.values() if strategy.patterns]


def all_queries() -> Iterator[tuple[str, EncodedObligation]]:
    return (query for statement in (None, *state_proofs.STEPS_TO) for query in state_proofs.queries(statement))


def small_proof(posed: EncodedObligation, earlier: Proof | None) -> Proof:
    """Search among few hypotheses first: with all of them, Z3 may not find even an easy proof."""
    own = [name for name in posed.hypotheses if name == "guard" or name.startswith("known: ")]
    for among in (*([earlier.support] if earlier else []), own, posed.hypotheses):
        for strategy in PATTERNS:
            if (support := few_hypotheses(posed, set(among) & set(posed.hypotheses), strategy)) is not None:
                return Proof(strategy.name, support)
    raise AssertionError("no proof found")


@pytest.mark.slow
def test_the_certificate_has_each_query(request: pytest.FixtureRequest) -> None:
    stored = load_certificate(state_proofs.CERTIFICATE)
    if request.config.getoption("--rewrite"):
        stored = {key: small_proof(posed, stored.get(key)) for key, posed in all_queries()}
        state_proofs.CERTIFICATE.write_text(certificate_text(stored), encoding="utf-8")
    assert sorted(stored) == sorted(key for key, _ in all_queries())


def first_failure(statement: object) -> str | None:
    for part in state_proofs.proof_parts(statement):  # type: ignore[arg-type]
        for _ in path.explore(part):
            if path.goals:
                return path.goals[0].name
    return None


@pytest.mark.slow
@pytest.mark.parametrize("action", sized(["ClientRequest", "ChangeConfiguration"], specification.MORE_GUARDS))
def test_the_invariants_need_each_new_guard(action: str, monkeypatch: pytest.MonkeyPatch) -> None:
    restricted = specification.RESTRICTED
    original = restricted.action(action)
    weakened = with_guards(original, {guard.name: TRUE for guard in specification.MORE_GUARDS[action]})
    monkeypatch.setattr(state_proofs, "RESTRICTED", restricted.with_action(weakened))
    assert f"/{action}/" in (first_failure(None) or "")


@pytest.mark.slow
def test_the_candidate_needs_that_unlisted_servers_are_not_ahead(monkeypatch: pytest.MonkeyPatch) -> None:
    restricted = specification.RESTRICTED
    others = tuple(each for each in restricted.invariants if each.name != "Unlisted Servers Are Not Ahead")
    monkeypatch.setattr(state_proofs, "RESTRICTED", replace(restricted, invariants=others))
    assert first_failure(state_lemmas.candidate_exists)
