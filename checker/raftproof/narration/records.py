"""The data types of a *narration*: a run described step by step in sentences, with the states and messages to draw.

Steps are numbered from 1, and step 0 is the start. Each process has a lane in the sequence diagram, and is identified
by its position in `Narration.lanes`. The web page receives these types as JSON, and `static/types.d.ts` mirrors them.
"""

from typing import Literal, NamedTuple

from msgspec import Struct, field

from raftproof.common.wording import server_phrase

COMMITTED_LANE = -1
"""The special lane with which a `Place` refers to the log of all entries that any server has ever committed."""

WHOLE_SERVER = 0
"""The special index with which a `Place` refers to a server as a whole, rather than to one of its entries."""

DOWN = "down"
"""The role of a process that has crashed, or that the user of the explorer keeps down."""


class ShownEntry(NamedTuple):
    """A log entry, with its command in words."""

    term: int
    command: str


class Place(NamedTuple):
    """An entry that shows a fault, by its lane and its index in the log."""

    lane: int
    log_index: int = WHOLE_SERVER


class ShownState(Struct, frozen=True, omit_defaults=True):
    """The state of a process. `role` and `term` give its lane a width and a colour.

    A Raft server has a `log`, which begins after index `offset`. Other processes have `fields` instead. The earlier
    entries are in a snapshot if `has_snapshot`, and else omitted only for lack of room. `own` has the fields that a
    variant of Raft has added to the server's state. A server that `is_paused` takes no input, and sends nothing.
    """

    role: str
    term: int
    vote: str = ""
    log: tuple[ShownEntry, ...] = ()
    offset: int = 0
    commit: int = 0
    fields: dict[str, str] | None = None
    has_snapshot: bool = True
    own: dict[str, str] | None = None
    is_paused: bool = False

    @property
    def last(self) -> int:
        return self.offset + len(self.log)

    def entries(self) -> dict[int, ShownEntry]:
        return dict(enumerate(self.log, self.offset + 1))


class ShownMessage(Struct):
    """A message from lane `source` to lane `to`, sent in step `sent`. `term` gives it a colour."""

    source: int
    to: int
    sent: int
    term: int
    text: str


class Note(Struct):
    """A fault of a step: the broken property, a title such as "Raft forbids this", the reason, and where to look."""

    property: str
    title: str
    text: str
    places: list[Place] = field(default_factory=list)


class Difference(Note):
    """A note that is no fault, because the design declares it. `reason` says why the design is allowed to differ."""

    reason: str = ""

    @property
    def summary(self) -> str:
        return f"{self.title}: {self.reason}"


class ShownDesign(Struct):
    """A variant of Raft. `terms` follows its name in a sentence, and states its quorums and its omitted features."""

    name: str
    terms: str
    waivers: dict[str, str]


class NarratedStep(Struct, omit_defaults=True):
    """One step of one process. The texts leave out the name of the process, which is their subject.

    Attributes:
        text: The step as one would say it at a whiteboard: "votes for s1 in term 2".
        input: The exact input: "receives RequestVote(term=2, ...) from s1". For user-defined models, it equals `text`.
        state: The state of the process after the step.
        changes: The changed fields of the state, or the exception that the step raised.
        effects: Other results, such as sent messages.
        message: The position in `Narration.messages` of the message that is received or lost.
        badge: A number to draw on the lane: the term of an election that the step wins.
        is_key: Whether the step belongs in a summary.
        is_minor: Whether the step has so little effect that the explorer need not offer it at first.
        committed: All entries that any server has committed so far.
        committed_offset: The number of entries that are omitted from the beginning of `committed`.
        actions: The actions of Raft's specification that the step consists of, if that specification allows it.
        notes: The faults of the step; the most important one is first.
        differences: The faults that the step would have in Raft, or without the design's waivers.
        heading: The title of a part of the behaviour that begins with this step.
        repeats: Whether the step belongs to a loop.
    """

    lane: int
    kind: Literal["input", "receive", "crash", "loss", "outage"]
    text: str
    input: str
    state: ShownState
    changes: list[str] = field(default_factory=list)
    effects: list[str] = field(default_factory=list)
    message: int | None = None
    badge: int | None = None
    is_key: bool = False
    is_minor: bool = False
    committed: tuple[ShownEntry, ...] | None = None
    committed_offset: int = 0
    actions: list[str] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)
    differences: list[Difference] = field(default_factory=list)
    heading: str = ""
    repeats: bool = False


class Cause(Struct, omit_defaults=True):
    """The mistake that leads to a violation.

    Attributes:
        step: The first step in which a changed rule goes wrong, or else the first that the specification forbids. It
            is 0 if the mistake is in the first start, or if no single step is known to be wrong.
        text: Which step the specification forbids, and which the design would have taken differently. It may be empty.
        changed_rules: Indented lines that name the rules to blame, and compare them with those of a base class.
    """

    step: int
    text: str
    changed_rules: list[str] = field(default_factory=list)


class Narration(Struct):
    """A behaviour in words.

    Attributes:
        title: The verdict, such as "Step 8 breaks Leader Completeness".
        lanes: The names of the processes.
        start: Their states before the first step.
        messages: All messages in the order of sending, also those that never arrive.
        explanation: Why the title is true, such as the entry that is lost.
        stuck_run: For a liveness violation of Raft, indented lines on the run that follows the last step.
        remarks: Further paragraphs.
        footer: The origin of the behaviour: its bounds and rules, or its file.
        skipped: The number of earlier steps that are omitted.
        properties: The description of each property that was checked in every step, by its name.
        violated: A property that the whole behaviour violates, and no single step.
        absent: The servers that take no part in the liveness test at the end. Unless they are down, they are cut off.
        liveness_test_start: The number of steps before that test. The messages that are then in flight are lost.
        end: The final states, if omitted steps have changed them after the last step of a lane.
        design: The terms on which the steps are judged, unless the rules are Raft's.
    """

    title: str
    lanes: list[str]
    start: list[ShownState]
    steps: list[NarratedStep] = field(default_factory=list)
    messages: list[ShownMessage] = field(default_factory=list)
    explanation: str = ""
    cause: Cause | None = None
    remarks: list[str] = field(default_factory=list)
    footer: str = ""
    skipped: int = 0
    properties: dict[str, str] = field(default_factory=dict)
    violated: str = ""
    stuck_run: list[str] = field(default_factory=list)
    absent: list[str] = field(default_factory=list)
    liveness_test_start: int | None = None
    end: list[ShownState] = field(default_factory=list)
    design: ShownDesign | None = None

    @property
    def has_variables(self) -> bool:
        """Whether the narration is of a model with shared variables, which has a single lane without a name."""
        return self.lanes == [""]

    def sentence(self, step: NarratedStep, text: str | None = None) -> str:
        """Return the name of a step's process, followed by the given text or by the text of the step."""
        return f"{server_phrase(self.lanes[step.lane])} {step.text if text is None else text}".lstrip()

    def mark_loop(self, start: int, heading: str) -> None:
        """Mark the steps after the first `start` ones as a loop."""
        for step in self.steps[start:]:
            step.repeats = True
        self.steps[start].heading = heading

    def dependencies_of(self, position: int) -> set[int]:
        """Return the positions in `steps` of the earlier steps on which the step at `position` depends directly.

        These are the step that sent its message, and the steps that last changed its server's term, vote, role, log or
        commit index.
        """
        step = self.steps[position]
        last_change = {}
        before = self.start[step.lane]
        for at, earlier in enumerate(self.steps[:position]):
            if earlier.lane == step.lane:
                after = earlier.state
                for name in ("term", "vote", "role", "log", "commit"):
                    if getattr(before, name) != getattr(after, name):
                        last_change[name] = at
                before = after
        sent = 0 if step.message is None else self.messages[step.message].sent
        return {*last_change.values(), *([sent - 1] if sent else [])}

    def final_states(self) -> list[ShownState]:
        states = list(self.start)
        for step in self.steps:
            states[step.lane] = step.state
        return self.end or states
