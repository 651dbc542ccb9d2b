"""Guesses when a step takes the actions of the permissive specification. `SpecState` requires their guards."""

from functools import partial

from raftimpl.core import types as core
from raftproof.proving.code.assumptions import SENDER
from raftproof.proving.code.design_actions import DesignActions, term_before_campaign
from raftproof.proving.code.knowledge import Commit, Knowledge
from raftproof.proving.code.refinement_relation import by_server
from raftproof.proving.code.spec_state import SpecState, has_action, is_id
from raftproof.proving.designs import is_own_message
from raftproof.proving.interpreter.path import Effort, path
from raftproof.proving.interpreter.sequences import length
from raftproof.proving.interpreter.terms import Term, all_of, any_of, as_z3, if_else, negation
from raftproof.proving.interpreter.values import RecordValue, set_of
from raftspec import raft
from raftspec.logic import Action, Function
from raftspec.permissive import KNOW_ACKNOWLEDGED, KNOW_COMMITTED, QUORUM_STORES, SKIP_TERMS

UNKNOWN_COMMIT = (
    "a server commits only committed entries. Raft's rules do not commit these, and the proof has found no other "
    "reason why they are committed"
)
WITHOUT_QUORUM_STORES = (
    ". If it is meant to commit before its leader does, the design must omit reads, membership changes and postponed "
    "writes"
)


class PermissiveActions(DesignActions):
    """Explains what Raft's actions cannot: a skipped term, and a match index or a commit index that rises."""

    def __init__(self, spec: SpecState, given: RecordValue, after: RecordValue, knowledge: Knowledge) -> None:
        super().__init__(spec, given, after)
        self._knowledge = knowledge
        self._commit = as_z3(after.commit_index)

    def take_instead_of(self, usual: Action, field: Function) -> None:
        spec = self._spec
        if not self._knowledge.is_changed:
            return
        if field is raft.current_term:
            t = term_before_campaign(spec, self._after)
            if path.fork(t > spec.term):
                self._take_now(SKIP_TERMS, t=t)
        elif field is raft.leader:
            # A candidate may learn of a commit from the vote with which it wins.
            is_vote = self._input.cls is core.RequestVoteResponse or is_own_message(self._input.cls)
            if is_vote and path.fork(all_of(spec.candidate(spec.n), self._rises, self._commit <= spec.last)):
                self._know_committed(is_last_chance=False)
        else:
            self._know_acknowledged()
            is_rafts = all_of(spec.leader(spec.n), spec.term_of(spec.log(spec.n, self._commit)) == spec.term)
            if path.fork(all_of(self._rises, negation(is_rafts))):
                self._know_committed(is_last_chance=True)

    def take_remaining(self) -> None:
        if self._knowledge.is_changed and path.fork(self._rises):
            self._know_committed(is_last_chance=True)

    @property
    def _rises(self) -> Term:
        return self._commit > self._spec.commit_index(self._spec.n)

    def _take_now(self, action: Action, **arguments: Term) -> None:
        self._spec.take(action.name, **arguments)
        self.taken.append(action.name)

    def _know_acknowledged(self) -> None:
        spec, after = self._spec, self._after
        if after.role is core.Role.LEADER:
            index = by_server(after.match_index, SENDER)
            counts = self._is_received and length(after.match_index) > SENDER
        else:  # a leader that is being removed steps down as it commits, and forgets its match indexes
            index = spec.acknowledged(SENDER, spec.term)
            counts = self._is_received and all_of(spec.leader(spec.n), self._rises)
        if path.fork(all_of(counts, index > spec.match_index(spec.n, SENDER))):
            self._take_now(KNOW_ACKNOWLEDGED, p=SENDER, i=index)

    def _know_committed(self, is_last_chance: bool) -> None:
        """Raise the commit index to an entry that is known to be committed, or else that a quorum stores."""
        spec, knowledge, index = self._spec, self._knowledge, self._commit
        stored = Commit(spec.term, index)
        holders = set_of(lambda p: all_of(is_id(p), spec.acknowledged(p, spec.term) >= index))
        counts = {"t": spec.term, "i": index, "q": holders}
        may_count = is_last_chance and has_action(QUORUM_STORES)

        def is_known(commits: list[Commit]) -> Term:
            return any_of(*map(self._is_enabled_by, commits))

        def is_counted(_: list[Commit]) -> Term:
            is_mine = spec.term_of(spec.log(spec.n, index)) == spec.term
            return all_of(index <= spec.last, is_mine, self._is_enabled(QUORUM_STORES, counts))

        proves = partial(knowledge.proves, indexes=[index])
        reasons = [is_known, is_counted] if may_count else [is_known]
        efforts = (Effort.QUICK, Effort.THOROUGH)
        reason = next((reason for effort in efforts for reason in reasons if proves(reason, effort)), None)
        if reason is None:
            for reason in reasons:
                knowledge.ask_for_guesses(reason, [index])
            if is_last_chance:
                name = UNKNOWN_COMMIT + ("" if may_count else WITHOUT_QUORUM_STORES)
                path.give_up(name, any_of(*(reason(knowledge.commits()) for reason in reasons)))
            return
        path.assume(reason(knowledge.commits()))  # just proved
        t, k = stored
        if reason is is_counted:
            self._take_now(QUORUM_STORES, **counts)
        for commit in knowledge.commits() if reason is is_known else ():
            t, k = (if_else(self._is_enabled_by(commit), new, old) for new, old in zip(commit, (t, k), strict=True))
        self._take_now(KNOW_COMMITTED, i=index, t=t, k=k)

    def _is_enabled_by(self, commit: Commit) -> Term:
        return self._is_enabled(KNOW_COMMITTED, {"i": self._commit, "t": commit.term, "k": commit.index})
