"""A state machine that is a list of unique commands, and the checks of what its clients observe.

Applying a command returns its position in the list, and a read returns the whole list. Checking linearizability and
exactly-once execution therefore needs no search.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random

from raftserver.torture.simulated.slow_failing_disk import ProcessSystem
from raftserver.torture.violations import FailedCheckError

WITH_ID = "r"
WITHOUT_ID = "c"
"""The prefixes of commands that are sent with and without a request id."""

DAMAGED = "garbage"
"""The prefix of the text with which `corrupt` replaces a command in the ledger."""

REVEALING_INTERVAL = 20

PIECE_BYTES = 200


class InjectedError(Exception):
    """A fault has made a method of the state machine fail."""


class BaseLedger:
    """The state of both kinds of ledgers. The methods whose names are in `failing` raise InjectedError."""

    def __init__(self, failing: Collection[str]) -> None:
        self.store: tuple[str, ...] = ()
        self._failing = failing

    def state_hash(self) -> Iterator[bytes]:
        self._fail_if_asked("state_hash")
        yield from self._pieces()

    def compared_result(self, position: int) -> object:
        """Return the result to checksum. Only some results reveal damage, so that it can spread unnoticed."""
        return position, self.damage if position % REVEALING_INTERVAL == 0 else ()

    @property
    def damage(self) -> tuple[str, ...]:
        """The corrupted commands in this ledger, including those that it received in a snapshot."""
        return tuple(command for command in self.store if DAMAGED in command)

    def corrupt(self, random: Random) -> None:
        """Change a random command, as a flipped bit would. No two calls cause the same damage."""
        position = random.randrange(len(self.store))
        garbage = f"{DAMAGED}{random.getrandbits(32)}"
        self.store = (*self.store[:position], garbage, *self.store[position + 1 :])

    def _append(self, command: str) -> int:
        self._fail_if_asked("apply")
        self.store += (command,)
        return len(self.store)

    def _encode(self) -> bytes:
        return " ".join(self.store).encode()

    def _decode(self, encoded: bytes) -> None:
        self.store = tuple(encoded.decode().split())

    def _pieces(self) -> Iterator[bytes]:
        encoded = self._encode()
        for start in range(0, len(encoded), PIECE_BYTES):
            yield encoded[start : start + PIECE_BYTES]

    def _fail_if_asked(self, method: str) -> None:
        if method in self._failing:
            raise InjectedError(method)


class MemoryLedger(BaseLedger):
    """The ledger as a `StateMachine`."""

    def apply(self, command: str) -> int:
        return self._append(command)

    def snapshot(self) -> bytes:
        self._fail_if_asked("snapshot")
        return self._encode()

    def restore(self, snapshot: bytes) -> None:
        self._decode(snapshot)


class DiskLedger(BaseLedger):
    """The ledger as a `DiskMachine`. It never syncs its file, so a power failure can leave any earlier state."""

    def __init__(self, failing: Collection[str], system: ProcessSystem, directory: Path) -> None:
        super().__init__(failing)
        self._system = system
        self._path = str(directory / "ledger")
        with suppress(FileNotFoundError):
            self._decode(system.content(self._path))

    def applied_index(self) -> int:
        return len(self.store)

    def apply(self, command: str, index: int) -> int:
        if self._append(command) != index:
            raise ValueError(f"command number {len(self.store)} comes with the index {index}")
        self._system.store_atomically(self._path, self._encode())
        return index

    def snapshot(self) -> Iterator[bytes]:
        self._fail_if_asked("snapshot")
        yield from self._pieces()

    def restore(self, pieces: Iterator[bytes]) -> None:
        self._decode(b"".join(pieces))
        self._system.store_atomically(self._path, self._encode())

    def close(self) -> None:
        pass


@dataclass
class Observations:
    """What the clients know about the ledger. The methods raise FailedCheckError for a response that contradicts it."""

    issued: int = 0
    """The number of commands that the clients have generated."""
    commands: dict[int, str] = field(default_factory=dict)
    """The command at each position that a response has shown. The first position is 1."""
    length: int = 0
    """The greatest length that a response has shown. Every later request must see at least this length."""
    excluded: frozenset[str] = frozenset()
    """The commands that must never be applied, because they were refused, or a read has decided that they are lost."""
    request_ids: dict[str, str] = field(default_factory=dict)
    """The request id of each command that has one."""

    def new_command(self, has_id: bool) -> str:
        self.issued += 1
        return f"{WITH_ID if has_id else WITHOUT_ID}{self.issued}"

    def copy(self) -> Observations:
        return replace(self, commands=dict(self.commands), request_ids=dict(self.request_ids))

    def truncate(self, length: int) -> None:
        """Forget all observations beyond the first `length` commands, which a repaired cluster must still have."""
        self.commands = {position: command for position, command in self.commands.items() if position <= length}
        self.length = length
        self.excluded = frozenset()

    def on_written(self, node: str, command: str, position: int, length_before: int) -> None:
        self._on_seen(node, command, position)
        if position <= length_before:
            text = f"{command} gets position {position} at {node}, after {length_before} commands were acknowledged"
            raise FailedCheckError("ledger", text)
        self.length = max(self.length, position)

    def on_read(self, node: str, ledger: Sequence[str], length_before: int) -> None:
        for position, command in enumerate(ledger, 1):
            self._on_seen(node, command, position)
        if len(ledger) < length_before:
            text = f"a read at {node} returns {len(ledger)} commands, after {length_before} were acknowledged"
            raise FailedCheckError("ledger", text)
        for command, count in Counter(ledger).items():
            if count > 1:
                raise FailedCheckError("ledger", f"{command} was applied twice")
        self.length = max(self.length, len(ledger))

    def _on_seen(self, node: str, command: str, position: int) -> None:
        known = self.commands.setdefault(position, command)
        if known != command:
            raise FailedCheckError(
                "replicas", f"command {position} is {command} at {node}, but a client has seen {known}"
            )
        if command in self.excluded:
            raise FailedCheckError("ledger", f"{node} has applied {command}, which was refused or reported as lost")
