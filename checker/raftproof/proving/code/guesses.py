"""Guesses what a design's own fields and messages mean. This need not be trusted, because each guess is proved.

A guess is a stable fact or a comparison whose holes are filled with fields, under at most two conditions. All such
guesses are listed, and random runs on CPython delete the false ones.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import chain, combinations, permutations, product
from operator import attrgetter
from types import NoneType
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftimpl.description import Description
from raftproof.proving.code.custom_classes import core_class, custom_classes
from raftproof.proving.code.trial_runs import SERVERS, TrialStep, random_run
from raftproof.proving.interpreter.conversion import classes_in, field_types
from raftspec import raft
from raftspec.logic import Sort
from raftspec.permissive import FACTS

AT_MOST = "at most"
"""The name of the comparison, which fills the place of a fact."""

CONSTANTS = {"0": 0, "False": False, "True": True}

STATE_FIELDS = {
    raft.SERVER: ["id"],
    raft.TERM: ["current_term", "log.last_term"],
    raft.INDEX: ["commit_index", "log.last_index"],
}
"""The parts of Raft's own state that a guess may mention."""

RUNS = 100
STEPS = 400


class Guess(NamedTuple):
    """A claim about all states or sent messages of the class `owner`: the `fact` is true of its fields `arguments`.

    The claim says nothing if one of these fields is None, or if the names of a pair in `when` have different values.
    """

    owner: str
    when: tuple[tuple[str, str], ...]
    fact: str
    arguments: tuple[str, ...]

    @property
    def names(self) -> tuple[str, ...]:
        return (*chain.from_iterable(self.when), *self.arguments)

    def arguments_of(self, sort: Sort) -> list[str]:
        holes = FACTS[self.fact].holes if self.fact in FACTS else ()
        return [name for hole, name in zip(holes, self.arguments, strict=False) if hole.sort == sort]

    def __str__(self) -> str:
        names = [f"`{name}`" if name not in CONSTANTS else name for name in self.arguments]
        if self.fact == AT_MOST:
            claim = " is at most ".join(names)
        else:
            fact = FACTS[self.fact]
            claim = fact.words.format_map({hole.name: name for hole, name in zip(fact.holes, names, strict=True)})
        conditions = " and ".join(f"`{one} == {other}`" for one, other in self.when)
        return f"in each {self.owner}{f' with {conditions}' if conditions else ''}, {claim}"


class Guesses(NamedTuple):
    """The guesses that no run and no proof has ruled out so far, and those among them that a proof has needed.

    Every theorem assumes the `needed` guesses before a step, and proves them after it. `dropped` could not be proved.
    """

    open: tuple[Guess, ...] = ()
    needed: tuple[Guess, ...] = ()
    dropped: tuple[Guess, ...] = ()

    @property
    def spare(self) -> list[Guess]:
        """The open guesses that are not needed so far, apart from those that follow from one with fewer conditions."""
        known = set(self.open)
        return [
            guess
            for guess in self.open
            if guess not in self.needed
            and not any(
                guess._replace(when=fewer) in known
                for size in range(len(guess.when))
                for fewer in combinations(guess.when, size)
            )
        ]

    def needing(self, new: list[Guess]) -> Guesses:
        # Comparisons cost little, and a proof of a fact mostly needs those about its fields.
        named = {(guess.owner, name) for guess in new for name in guess.names}
        implied = [
            guess
            for guess in self.open
            if guess.fact == AT_MOST
            and not guess.when
            and all((guess.owner, name) in named for name in guess.arguments)
        ]
        return self._replace(needed=tuple(dict.fromkeys((*self.needed, *new, *implied))))

    def without(self, failed: Guess) -> Guesses:
        kept = (tuple(guess for guess in guesses if guess != failed) for guesses in (self.open, self.needed))
        return Guesses(*kept, (*self.dropped, failed))  # type: ignore[call-arg]


def candidates(cls: type) -> Iterator[Guess]:
    """Yield each guess about a class that mentions one of its own fields, the unconditional ones first."""
    types = {name: classes_in(hint).keys() - {NoneType} for name, hint in field_types(cls).items()}
    inherited = field_types(core_class(cls)) if core_class(cls) is not cls else {}
    own = [name for name in types if name not in inherited]
    numbers = [name for name in own if types[name] == {int}]
    flags = [(name, value) for name in types if types[name] == {bool} for value in ("True", "False")]
    term = "current_term" if issubclass(cls, core.ServerState) else "term"
    equalities = [(name, term) for name in numbers if term in types and name != term]
    if issubclass(cls, core.ServerState):
        usual = STATE_FIELDS
    else:
        usual = {raft.SERVER: ["sender", "receiver"]} | {
            sort: [name for name in inherited if name.endswith(endings)]
            for sort, endings in ((raft.TERM, ("term",)), (raft.INDEX, ("index", "commit")))
        }
    shapes: list[tuple[str, tuple[str, ...]]] = [
        (AT_MOST, pair) for pair in permutations(("0", *numbers, *usual[raft.TERM], *usual[raft.INDEX]), 2)
    ]
    for name, fact in FACTS.items():
        shapes += [(name, names) for names in product(*([*usual[hole.sort], *numbers] for hole in fact.holes))]
    conditions = [(), *((one,) for one in (*flags, *equalities)), *product(flags, equalities)]
    for when, (name, arguments) in product(conditions, shapes):
        # Under a condition that a field equals the term, the two names would give the same guess twice.
        is_respelled = any(other == term and one in arguments for one, other in when)
        # Such a condition makes the term stand for that field, whereas an own flag may stand for anything.
        implied = [one for one, other in when if other != term or (term in arguments and name != AT_MOST)]
        if not (is_respelled or {*arguments, *implied}.isdisjoint(own)):
            yield Guess(cls.__qualname__, when, name, arguments)


class History:
    """What has happened in a run, with a Python twin of each fact."""

    def __init__(self) -> None:
        self._entries: set[tuple[int, int, int]] = set()
        self._commits: dict[int, tuple[int, int]] = {}
        self._acknowledged: dict[tuple[int, int], int] = defaultdict(int)
        self._leaders: set[tuple[int, int]] = set()
        self._votes: set[tuple[int, int, int | None]] = set()
        self.facts: dict[str, Callable[..., bool]] = {
            AT_MOST: lambda a, b: a <= b,
            "committed index": lambda i, w: i in self._commits and self._commits[i][1] <= w,
            "committed entry": lambda i, u, w: self.facts["committed index"](i, w) and self._commits[i][0] == u,
            "leader's entry": lambda *entry: entry in self._entries,
            "acknowledgement": lambda i, p, w: i <= self._acknowledged[p, w],
            "election": lambda *leader: leader in self._leaders,
            "vote": lambda *vote: vote in self._votes,
        }

    def add(self, step: TrialStep) -> None:
        state = step.state
        now = state.current_term
        terms = {index: self._commits[index][0] for index in range(1, state.log.first_index)}
        terms |= {index: entry.term for index, entry in enumerate(state.log.entries, state.log.first_index)}
        for index in range(1, state.commit_index + 1):
            term, since = self._commits.get(index, (terms[index], now))
            self._commits[index] = (term, min(since, now))
        if state.role is core.Role.LEADER:
            self._leaders.add((state.id, now))
            self._entries.update((index, term, now) for index, term in terms.items())
        self._votes.add((state.id, now, state.voted_for))
        for response in (send.message for send in step.sends):
            if isinstance(response, core.AppendEntriesResponse) and response.success:
                self._acknowledged[state.id, now] = max(self._acknowledged[state.id, now], response.index)

    def answer(self, guess: Guess, values: Mapping[str, Any]) -> bool | None:
        """Return whether a guess is true of a state or a message, or None if it says nothing about this one."""
        arguments = [values[name] for name in guess.arguments]
        is_about_no_entry = any(
            values[name] is not None and values[name] < 1 for name in guess.arguments_of(raft.INDEX)
        )
        if None in arguments or is_about_no_entry or any(values[one] != values[other] for one, other in guess.when):
            return None
        return self.facts[guess.fact](*arguments)


def named_values(step: TrialStep) -> Iterator[tuple[type, dict[str, Any]]]:
    """Yield the class of the state and of each message in a step, with the values that a guess can name."""
    usual = {name: attrgetter(name)(step.state) for name in chain.from_iterable(STATE_FIELDS.values())}
    records = [
        (step.state, usual),
        *((send.message, {"sender": step.state.id, "receiver": send.to}) for send in step.sends),
    ]
    for record, others in records:
        yield type(record), CONSTANTS | others | {name: getattr(record, name) for name in record.__struct_fields__}


def guesses_about(design: Description) -> Guesses:
    """Return the guesses that said something in the random runs, and were never false."""
    classes = {cls for found in custom_classes(design).values() for cls in found if core_class(cls) is not cls}
    left: dict[type, list[Guess]] = {}
    for cls in sorted({*classes, *design.messages}, key=lambda cls: cls.__qualname__):
        with suppress(Exception):  # the proof reports a field whose type is not supported
            left[cls] = list(candidates(cls))
    confirmed: set[Guess] = set()
    for seed in range(RUNS if any(left.values()) else 0):
        options = design.trial_options[seed % len(design.trial_options)]
        history = History()
        with suppress(Exception):  # the proof reports an exception of the rules
            for step in random_run(design.for_trial(SERVERS, options), seed, STEPS):
                history.add(step)
                for cls, values in named_values(step):
                    answers = {guess: history.answer(guess, values) for guess in left.get(cls, ())}
                    confirmed.update(guess for guess, answer in answers.items() if answer)
                    left[cls] = [guess for guess, answer in answers.items() if answer is not False]
    return Guesses(tuple(guess for guess in chain.from_iterable(left.values()) if guess in confirmed))
