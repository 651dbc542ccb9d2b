"""An infinite run of a cluster, from its first state: steps 0, 1, 2, and so on, each taken by one server.

The views of a run are uninterpreted functions. `logic` states the facts that define a run.
"""

from collections.abc import Callable
from functools import cache, partial
from typing import Annotated, Any, get_args, get_origin, get_type_hints

import z3

from raftproof.proving.interpreter.terms import BOOL, INT, Term, all_of, as_z3
from raftproof.proving.liveness.views import ClusterView, MessageView, ServerView, StepView, classes_of

Step = Annotated[Any, "step"]
"""The index of a step in a run."""
State = Annotated[Any, "state"]
"""The number of a state: state k precedes step k. A proof that names a step also names the states around it."""
Start = Annotated[Any, "start"]
"""The number of a step that starts a campaign. A proof that names such a step also names the server that takes it."""
Server = Annotated[Any, "server"]


def unknown(name: str, *arguments: Term, sort: Any = INT) -> Term:
    terms = list(map(as_z3, arguments))
    return z3.Function(name, *(term.sort() for term in terms), sort)(*terms)


class UnknownView:
    """A view whose fields are uninterpreted functions of one term, the view's `identity`."""

    def __init__(self, term: Term, **known: Any) -> None:
        self.identity = term
        vars(self).update(known)

    def __getattr__(self, name: str) -> Any:
        hint = hints_of(type(self))[name]  # type: ignore[arg-type]
        is_function = get_origin(hint) is Callable
        result = get_args(hint)[1] if is_function else hint
        sort = BOOL if get_args(result)[1] == "truth" else INT
        field = partial(unknown, f"{type(self).__name__}.{name}", self.identity, sort=sort)
        return field if is_function else field()


@cache
def hints_of(cls: type) -> dict[str, Any]:
    return get_type_hints(cls, include_extras=True)


class RunServer(UnknownView, ServerView):
    """A server in a state of the run."""


class RunMessage(UnknownView, MessageView):
    """An input or a message of the run."""

    def __init__(self, name: str, *arguments: Term) -> None:
        super().__init__(unknown(name, *arguments, sort=z3.DeclareSort("AnyMessage")))


class RunStep(UnknownView, StepView):
    """A step of the run."""

    input: RunMessage

    def sent(self, kinds: Any, to: Term) -> RunMessage:
        return RunMessage("sent." + ".".join(cls.__name__ for cls in classes_of(kinds)), self.identity, to)

    def read_response(self, to: Term, request_id: Term) -> RunMessage:
        return RunMessage("read_response", self.identity, to, request_id)


class RunCluster(UnknownView, ClusterView):
    """A state of the run."""


def actor(k: Step) -> Term:
    """Return the server that takes a step."""
    return unknown("actor", k)


def time(k: Step) -> Term:
    return unknown("time", k)


def source(k: Step) -> Term:
    """Return the step that sent the message which step k receives."""
    return unknown("source", k)


def server(k: State, p: Server) -> RunServer:
    return RunServer(unknown("state", k, p, sort=z3.DeclareSort("AnyServerState")), id=p)


def cluster(k: State) -> RunCluster:
    return RunCluster(k, server=partial(server, k))


def step(k: Step) -> RunStep:
    views = {"before": server(k, actor(k)), "after": server(k + 1, actor(k)), "input": RunMessage("input", k)}
    return RunStep(k, sender=actor(source(k)), **views)


def gets(k: Step, kinds: Any) -> Term:
    """Return whether the input of step k is an instance of `kinds`, which is a class or a union of classes."""
    return all_of(k >= 0, step(k).input.is_a(kinds))
