"""The input of a run: a list of steps, with their faults. go/simulation/cluster.go executes it.

Durations are microseconds of virtual time.
"""

from typing import Annotated, Literal

from msgspec import Meta, Struct

MILLISECOND = 1_000
SECOND = 1_000_000

LIVENESS_TEST_TIME = 30 * SECOND
"""Three times the limit in the tests of the MIT lab."""

MAX_SERVERS = 9

THE_LEADER = -1
"""In `ScheduleStep.servers`: the server that has most recently become leader."""

ServerId = Annotated[int, Meta(ge=0, lt=MAX_SERVERS)]
Duration = Annotated[int, Meta(ge=0, le=600 * SECOND)]
Seed = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Probability = Annotated[float, Meta(ge=0, le=1)]


class SingleFault(Struct, frozen=True, forbid_unknown_fields=True):
    """A fault on one occasion within a step.

    Attributes:
        kind: "lose" or "delay" a message; "pause" a goroutine or "crash" its server at a point; take a "snapshot".
        server: The receiver of the message, or the server of the goroutine.
        peer: The sender of the message.
        at: "request", "reply", "apply", or the function with the point. No line, so that debug output can be added.
        number: Which such occasion of the step it is, from 1.
        duration: Of the delay, the pause or the downtime. For a delay or a pause, 0 means until the next release.
    """

    kind: Literal["lose", "delay", "pause", "crash", "snapshot"]
    server: ServerId
    peer: ServerId
    at: str
    number: int
    duration: Duration


class Rates(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The probabilities of random faults, for each occasion. Those at points fall with the number in a step."""

    lose: Probability = 0
    delay_request: Probability = 0
    delay_reply: Probability = 0
    pause: Probability = 0
    crash: Probability = 0
    snapshot: Probability = 0
    hold: Probability = 0
    """That a delay or a pause lasts until the next release."""
    functions: Probability = 0
    """That a function has pauses and crashes at all, in the whole run."""


NO_RATES = Rates()

Verb = Literal[
    "partition",
    "elect",
    "write",
    "sleep",
    "watch",
    "await_leader",
    "await_commit",
    "crash",
    "release",
    "transfer",
    "recover",
]


class ScheduleStep(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """One thing that the simulation does to the cluster.

    | `do` | Effect |
    |---|---|
    | partition | cut `servers` off from the others; without any, heal all links |
    | elect | lose all calls except those of `servers[0]`, until it leads; then heal all links |
    | write | give `count` commands to every server that thinks it leads, `duration` apart |
    | sleep, await_leader, await_commit | wait for `duration`, or only until a new leader or commit |
    | watch | wait for `duration`; in a schedule without any fault, the leader must stay |
    | crash | crash `servers`, and restart them after `duration` |
    | release | end the delays and pauses without a duration |
    | transfer | ask the leader to hand over to `servers[0]` |
    | recover | end all faults, but keep `servers` down. Within `duration`, the others must apply a new command; with `count` 0, only elect a leader |

    Attributes:
        id: With the seed of the schedule, it decides all random numbers in this step.
        timeout: The longest time after which a lost call returns.
    """  # noqa: E501

    id: Seed
    do: Verb
    timeout: Duration
    servers: tuple[Annotated[int, Meta(ge=THE_LEADER, lt=MAX_SERVERS)], ...] = ()
    count: Annotated[int, Meta(ge=0, le=1_000)] = 0
    duration: Duration = 0
    rates: Rates = NO_RATES
    faults: tuple[SingleFault, ...] = ()


class FaultSchedule(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """All that decides a run.

    Attributes:
        ignores_disks: Whether the library need not persist anything yet, because no run has crashes.
        is_detailed: Whether the same run also records its messages and states.
    """

    servers: Annotated[int, Meta(ge=1, le=MAX_SERVERS)]
    seed: Seed
    steps: tuple[ScheduleStep, ...]
    ignores_disks: bool = False
    is_detailed: bool = False

    @property
    def faults(self) -> list[SingleFault]:
        return [fault for step in self.steps for fault in step.faults]

    @property
    def size(self) -> int:
        return len(self.steps) + len(self.faults)
