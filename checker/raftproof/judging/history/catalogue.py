"""The catalogue of history formats, and of the models against which histories are checked."""

from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass

from raftproof.common.errors import known_name
from raftproof.common.line_reader import Lines
from raftproof.common.saved_files import FileKind, parse_signature, wrong_kind
from raftproof.common.wording import find_name
from raftproof.judging.history.events import ClientEvent, ClientHistory
from raftproof.judging.history.formats import etcd_robustness, jepsen, porcupine, text_logs
from raftproof.judging.history.formats.edn import edn_value
from raftproof.judging.history.formats.json_lines import json_text, json_value, read_json_history
from raftproof.judging.history.models import workloads
from raftproof.judging.history.models.base import Model
from raftproof.judging.history.models.etcd import Etcd
from raftproof.judging.history.models.registers import KeyValue, Register
from raftproof.judging.history.models.transactions import ListAppend, MultiRegister, ReadWriteRegister
from raftproof.judging.history.values import text_of


@dataclass(frozen=True)
class HistoryFormat:
    """A file format for histories.

    Attributes:
        title: A short description for users.
        read: Yields the events of a file, and may add notes to the history.
        model: The name of the default model.
        value: Parses one value in this format's syntax, and raises ValueError if it is invalid.
        text: Formats one value in this format's syntax.
    """

    title: str
    read: Callable[[Lines, ClientHistory], Iterator[ClientEvent]]
    model: str
    value: Callable[[str], Hashable] = edn_value
    text: Callable[[Hashable], str] = text_of


FORMATS: dict[str, HistoryFormat] = {
    "jepsen": HistoryFormat("Jepsen's older log of a single register", text_logs.read_register_log, "register"),
    "porcupine": HistoryFormat("key-value log of Porcupine's test data", porcupine.read_key_value_log, "keyvalue"),
    "edn": HistoryFormat("history.edn of Jepsen, Maelstrom or Knossos", jepsen.read_edn_history, "register"),
    "text": HistoryFormat("history.txt or jepsen.log", text_logs.read_text_history, "register"),
    "jepsen-json": HistoryFormat("Jepsen's events in JSON", jepsen.read_jepsen_json, "register", json_value, json_text),
    "json": HistoryFormat(
        "JSON lines, see `raftproof docs reference/histories`", read_json_history, "etcd", json_value, json_text
    ),
    "etcd-robustness": HistoryFormat(
        "a report folder from etcd's robustness tests", etcd_robustness.refuse_one_file, "etcd", json_value, json_text
    ),
}

MODELS: dict[str, Callable[[str], Model]] = {
    "register": lambda form: Register(),
    "keyvalue": lambda form: KeyValue("" if form == "porcupine" else None),
    "etcd": lambda form: Etcd(),
    "multi-register": lambda form: MultiRegister(),
    "mutex": lambda form: workloads.Mutex(),
    "counter": lambda form: workloads.Counter(0),
    "queue": lambda form: workloads.Queue(()),
    "set": lambda form: workloads.GrowingSet(frozenset()),
    "bank": lambda form: workloads.Bank(None),
    "overdraft-bank": lambda form: workloads.OverdraftBank(None),
    "list-append": lambda form: ListAppend(),
    "rw-register": lambda form: ReadWriteRegister(),
}
"""The models by name; a model may depend on the format. To add a model, write a `Model` and add a row here."""

ALIASES = {
    "cas-register": "register",
    "lin-kv": "register",
    "fifo-queue": "queue",
    "set-full": "set",
    "g-set": "set",
    "txn-list-append": "list-append",
    "txn-rw-register": "rw-register",
}
"""Other names of the models in Jepsen, Knossos and Maelstrom."""

UNSUPPORTED_WORKLOADS = {
    "echo": {"echo"},
    "unique-ids": {"generate"},
    "broadcast": {"broadcast", "read"},
    "kafka": {"send", "poll", "assign", "subscribe", "crash", "debug-topic-partitions", "txn"},
}
"""The operation names of the Maelstrom workloads that we have no model for, so that an error can name the workload."""


def resolve_names(form: str | None, model: str | Model | None) -> tuple[str | None, str | Model | None]:
    """Look up the format name and model name that the user typed, and return their standard spellings.

    Raises UsageError for an unknown name.
    """
    if form is not None:
        form = known_name("format", form, FORMATS)
    if isinstance(model, str):
        model = find_name(model, ALIASES) or known_name("model", model, MODELS)
    return form, model


def require_no_trace(lines: Lines) -> None:
    """Raise FormatError if the file is a server trace, which users easily mistake for a client history."""
    kind = parse_signature(lines.peek()).file_kind
    if kind is FileKind.TRACE or kind is FileKind.ETCD_TRACE:
        raise wrong_kind(lines.name, kind, FileKind.HISTORY.description)
