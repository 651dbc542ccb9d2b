"""What a step of a design may rely on under the permissive specification: its lemmas, and the guessed invariants.

A guess is an invariant by induction. Each theorem assumes the needed guesses about the state and the message before a
step, and proves them about the state and the messages after it. No other server's step can make one false, because it
changes neither this server's fields nor a stable fact.

No goal counts as proved with the help of another guess. If one would help, or if a needed guess is not proved, then
`ReviseGuesses` ends the theorem, and all theorems start again.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property, reduce
from itertools import product
from typing import Any, NamedTuple

import z3

from raftimpl.core import types as core
from raftproof.proving.code.assumptions import RECEIVED, SENDER
from raftproof.proving.code.guesses import AT_MOST, CONSTANTS, Guess, Guesses
from raftproof.proving.code.outputs import each_item, sent
from raftproof.proving.code.refinement_relation import APPENDS
from raftproof.proving.code.spec_state import SERVER, TARGET, SpecState
from raftproof.proving.interpreter.calls import Interpreter
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import Effort, path
from raftproof.proving.interpreter.terms import Term, all_of, any_of, as_z3, implies
from raftproof.proving.interpreter.values import Items, RecordValue, Value, cases
from raftspec import raft
from raftspec.extension import added
from raftspec.logic import ForAll
from raftspec.permissive import FACTS
from raftspec.proof import RAFT

OUR_PACKAGES = ("raftimpl.", "raftspec.")


class ReviseGuesses(Exception):  # noqa: N818 - not an error
    """The proof must start again with other guesses."""

    def __init__(self, guesses: Guesses) -> None:
        self.guesses = guesses


class Commit(NamedTuple):
    """The term and the index of a possible commit."""

    term: Term
    index: Term


class Claim(NamedTuple):
    """A guess about one state or message. `values` has the value of each name in the guess."""

    guess: Guess
    values: dict[str, Value]
    is_of_state: bool

    @property
    def commits(self) -> list[Commit]:
        """The names for the commit that exists if the claim is true. The list is empty if the claim is about none."""
        if self.guess.fact == AT_MOST or not FACTS[self.guess.fact].names_a_commit:
            return []
        owner = "state" if self.is_of_state else "message"  # a path has at most one of each
        name = "/".join((owner, self.guess.fact, *self.guess.names)).replace(" ", "_")
        return [Commit(z3.Int(f"term_of_commit.{name}"), z3.Int(f"index_of_commit.{name}"))]

    def numbers(self, name: str) -> list[tuple[Term, Term]]:
        """Return the value of a field, with the condition that it is not None."""
        return [(when, as_z3(value)) for when, value in cases(self.values[name]) if value is not None]

    def formula(self, spec: SpecState, commits: Iterable[Commit]) -> Term:
        """Return that the claim is true in `spec`, and that any commit which it is about is one of `commits`."""
        guess = self.guess
        applies = all_of(*(equal(self.values[one], self.values[other]) for one, other in guess.when))
        conditions = []
        for arguments in product(*map(self.numbers, guess.arguments)):
            numbers = [number for _, number in arguments]
            if guess.fact == AT_MOST:
                holds = numbers[0] <= numbers[1]
            else:
                fact = FACTS[guess.fact]
                holes = {hole.name: number for hole, number in zip(fact.holes, numbers, strict=True)}
                options = [{"t": t, "k": k} for t, k in commits] if fact.names_a_commit else [{}]
                holds = any_of(*(spec.value(fact.formula, **holes, **commit) for commit in options))
            conditions.append(implies(all_of(applies, *(when for when, _ in arguments)), holds))
        return all_of(*conditions)


def claims_about(record: RecordValue, guesses: Iterable[Guess], **servers: Term) -> list[Claim]:
    def value(name: str) -> Value:
        if name not in record.fields and name in CONSTANTS | servers:
            return (CONSTANTS | servers)[name]
        return reduce(Interpreter().attribute, name.split("."), record)

    about = (guess for guess in guesses if guess.owner == record.cls.__qualname__)
    return [Claim(guess, {name: value(name) for name in guess.names}, not servers) for guess in about]


class Knowledge:
    """The lemmas and guesses on the current path. `spec` is the state that the step's actions go on to change.

    The lemmas are true in each of these states, which is reachable unless a guard is among the open goals.
    """

    def __init__(
        self, guesses: Guesses, spec: SpecState, before: RecordValue | None, given: RecordValue | None
    ) -> None:
        self._guesses = guesses
        self._spec = spec
        self._first = SpecState(spec.functions)
        self._before = before
        self._message = given.message if given is not None and given.cls is core.Receive else None
        self._needed = self._claims(guesses.needed)
        path.assume(*(claim.formula(spec, claim.commits) for claim in self._needed))
        path.last_resort = self._proves_goal

    def _claims(self, guesses: Iterable[Guess]) -> list[Claim]:
        of_state = claims_about(self._before, guesses) if self._before else []
        return of_state + (
            claims_about(self._message, guesses, sender=SENDER, receiver=SERVER) if self._message else []
        )

    @cached_property
    def _spare(self) -> list[Claim]:
        """The claims that no proof has needed so far."""
        return self._claims(self._guesses.spare)

    @property
    def is_changed(self) -> bool:
        """Whether this path has run any of the design's own code. Raft's code needs no lemma of this module."""
        return not all(module.startswith(OUR_PACKAGES) for module in path.modules)

    @property
    def has_append(self) -> bool:
        return self._message is not None and issubclass(self._message.cls, APPENDS)

    # Proofs

    def commits(self, claims: Iterable[Claim] | None = None) -> list[Commit]:
        """Return the commits that the step can know of: the server's own, its leader's, and those in the claims."""
        known = [Commit(spec.commit_term(SERVER), spec.commit_point(SERVER)) for spec in (self._first, self._spec)]
        if self.has_append:
            known.append(Commit(self._spec.append_commit_term(RECEIVED), self._spec.append_commit_point(RECEIVED)))
        known += [commit for claim in (self._needed if claims is None else claims) for commit in claim.commits]
        return list({commit.term.get_id(): commit for commit in known}.values())

    def proves(self, goal: Any, effort: Effort, indexes: Iterable[Term] = (), about: Iterable[Claim] = ()) -> bool:
        """Return whether the lemmas and the needed guesses prove `goal(commits)`.

        The lemmas are instantiated for the values in the step, for `indexes`, and for the values in the claims `about`.
        """
        known = all_of(self._lemmas(self._needed, indexes, about), *map(self._still_true, self._needed))
        path.describe_for_examples(known)  # so an example is a plausible step, and shows that all this is consistent
        return path.proves(implies(known, goal(self.commits())), effort)

    def ask_for_guesses(self, goal: Any, indexes: Iterable[Term] = (), about: Iterable[Claim] = ()) -> None:
        """Raise ReviseGuesses if further guesses would prove `goal(commits)`."""
        claims = [*self._needed, *self._spare]
        known = all_of(self._lemmas(claims, indexes, about), *map(self._still_true, self._needed))
        premises = {
            claim.guess: all_of(claim.formula(self._first, claim.commits), self._still_true(claim))
            for claim in self._spare
        }
        wanted = goal(self.commits(claims))

        def suffices(guesses: list[Guess], effort: Effort) -> bool:
            return path.proves(implies(all_of(known, *(premises[guess] for guess in guesses)), wanted), effort)

        kept = list(premises)
        effort = next((effort for effort in (Effort.QUICK, Effort.THOROUGH) if kept and suffices(kept, effort)), None)
        if effort is not None:
            for guess in reversed(premises):
                others = [other for other in kept if other != guess]
                kept = others if others and suffices(others, effort) else kept
            raise ReviseGuesses(self._guesses.needing(kept))

    def _proves_goal(self, goal: Term) -> bool:
        """Return whether any goal of the proof holds, after a quick attempt without the lemmas has failed."""
        if not self.is_changed:
            return path.proves(goal)
        if self.proves(lambda _: goal, Effort.QUICK) or path.proves(goal):
            return True
        self.ask_for_guesses(lambda _: goal)
        return False

    def _still_true(self, claim: Claim) -> Term:
        """Return a claim about the values before the step, in the present state. That follows from its stability."""
        return claim.formula(self._spec, claim.commits)

    def _lemmas(self, claims: list[Claim], indexes: Iterable[Term], about: Iterable[Claim]) -> Term:
        """Return the instances of the lemmas for the values in this step. Quantified lemmas overwhelm the solver."""
        spec = self._spec
        commits = self.commits(claims)
        values = {
            raft.INDEX: [*indexes, spec.last, self._first.last],
            raft.TERM: [spec.term, *(commit.term for commit in commits)],
            raft.SERVER: [SENDER],
        }
        if self.has_append:
            values[raft.INDEX] += [spec.append_last(RECEIVED), spec.append_prev(RECEIVED)]
        for claim, sort in product((*claims, *about), values):
            values[sort] += [number for name in claim.guess.arguments_of(sort) for _, number in claim.numbers(name)]
        pools = {
            sort: list({as_z3(term).get_id(): as_z3(term) for term in terms}.values()) for sort, terms in values.items()
        }
        lemmas = [lemma.formula for lemma in added(TARGET.get().specification.safety, RAFT.safety)]
        return all_of(*(instance for lemma in lemmas for instance in self._instances(lemma, pools, commits)))

    def _instances(self, lemma: Any, pools: dict[Any, list[Term]], commits: list[Commit]) -> Iterator[Term]:
        assert isinstance(lemma, ForAll)
        names = {variable.name for variable in lemma.variables}
        if "m" in names and not self.has_append:
            return
        free = [variable for variable in lemma.variables if variable.name not in ("n", "m", "t", "k")]
        holes = {name: z3.Int(f"lemma.{name}") for name in ("t", "k", *(variable.name for variable in free))}
        template = as_z3(self._spec.value(lemma.body, m=RECEIVED, **holes))
        for commit, *others in product(commits if "k" in names else commits[:1], *(pools[one.sort] for one in free)):
            yield z3.substitute(template, *zip(holes.values(), (*commit, *others), strict=True))

    # After the step

    def require_guesses(self, state: Value, outputs: Items, messages: Iterable[type]) -> None:
        """Prove the needed guesses about the new state, and about the sent messages of some classes."""
        for when, record in cases(state):
            with path.under(when):
                self._require(claims_about(record, self._guesses.needed))
        for cls in messages:
            for output in each_item(sent(outputs, cls)):
                self._require(claims_about(output.message, self._guesses.needed, sender=SERVER, receiver=output.to))

    def _require(self, claims: list[Claim]) -> None:
        for claim in () if path.goals else claims:

            def goal(commits: list[Commit], claim: Claim = claim) -> Term:
                return claim.formula(self._spec, commits)

            known = all_of(*map(self._still_true, self._needed))
            is_plain = path.proves(implies(known, goal(self.commits())), Effort.QUESTION)
            if not (is_plain or self.proves(goal, Effort.THOROUGH, about=[claim])):
                self.ask_for_guesses(goal, about=[claim])
                raise ReviseGuesses(self._guesses.without(claim.guess))
