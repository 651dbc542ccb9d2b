"""The two Python templates, with adapters into which a design can put its own library."""

import sys
from functools import partial
from importlib.util import module_from_spec, spec_from_file_location
from types import ModuleType
from typing import ClassVar

import pytest

from tests.conftest import ROOT


def load_template(folder: str) -> list[ModuleType]:
    """Return the library and the adapter of a template. Both templates use the same module names, so none is kept."""
    modules = []
    with pytest.MonkeyPatch.context() as patch:
        for name in ("raft", "adapter"):
            spec = spec_from_file_location(name, ROOT / "checker/raftproof/kit/templates" / folder / f"{name}.py")
            module = module_from_spec(spec)
            patch.setitem(sys.modules, name, module)
            spec.loader.exec_module(module)
            modules.append(module)
    return modules


plain_library, plain_adapter = load_template("python")
loop_library, loop_adapter = load_template("python_event_loop")

Raft = plain_library.Raft
Entry = plain_library.Entry
Message = plain_library.Message
Durable = plain_library.Durable
LoopRaft = loop_library.Raft

FIGURE_2_MESSAGES = ("RequestVote", "RequestVoteResponse", "AppendEntries", "AppendEntriesResponse")


class PlainAdapter(plain_adapter.Adapter):
    """Runs `library`, and makes all promises of the template except those in `withdrawn`."""

    library: ClassVar[type] = Raft
    withdrawn: ClassVar[tuple[str, ...]] = ()

    def start(self):
        host = self.host
        batch = host.batch or host.options["max_entries"]
        self.raft = self.library(host.name, host.first_members, batch, self.disk, self)

    def promises(self):
        return [duty for duty in super().promises() if duty not in self.withdrawn]

    def describe(self, message):
        common = {"type": message.type, "term": message.term}
        if message.type in FIGURE_2_MESSAGES:
            return super().describe(message)
        if message.type in ("Fetch", "PreVote"):
            return common | {"last_index": message.position, "last_term": message.position_term}
        if message.type == "PreVoteResponse":
            return common | {"granted": message.ok}
        if message.type == "Heartbeat":
            return common | {"commit": 0}
        if message.type in ("HeartbeatResponse", "TimeoutNow"):
            return common
        return common | {"type": "Other", "what": message.type}


class LoopAdapter(loop_adapter.Adapter):
    """Runs `library` on the event loop."""

    library: ClassVar[type] = LoopRaft

    def start(self):
        call = partial(self.call, timeout=0.1)
        self.raft = self.library(self.host.name, self.peers, self.disk, self.save, call, self.host.batch or 64)


def last_entry(raft) -> dict[str, int]:
    """Return the fields with which a message names the last entry of its sender."""
    return {"position": len(raft.log), "position_term": raft.term_at(len(raft.log))}
