"""Copies of the templates for Go and Rust whose Raft counts ticks, and ignores candidates while it has a leader."""

import re
import shutil
from pathlib import Path

from examples.libraries.toolchains import go_program, rust_program
from tests.checker.kit.test_templates import TEMPLATES
from tests.support.toolchains import building

GO_TIMERS = """
func (s *server) Tick() {
	s.elapsed++
	patience := 5 + (int(s.host.Seed%97)+s.raft.Term*int(s.host.ID)*int(s.host.ID)+int(s.host.ID))%7
	if s.raft.Role == "leader" && s.elapsed >= 2 {
		s.elapsed = 0
		s.raft.Heartbeat()
	} else if s.elapsed >= patience {
		s.elapsed, s.hasLeader = 0, false
		s.raft.Timeout()
	}
}

func (s *server) Receive(m Message) {
	if m.Type == "RequestVote" && s.hasLeader && s.elapsed < 5 {
		return
	}
	s.raft.Receive(m)
	if m.Type == "AppendEntries" && m.Term == s.raft.Term {
		s.elapsed, s.hasLeader = 0, true
	}
}
"""

RUST_TIMERS = """
    fn tick(&mut self, host: &mut Host<Self>) {
        self.elapsed += 1;
        let id = host.setup.id;
        let patience = 5 + (host.setup.seed % 97 + self.raft.state.term * id * id + id) % 7;
        if matches!(self.raft.role, Role::Leader) && self.elapsed >= 2 {
            self.elapsed = 0;
            self.raft.heartbeat();
        } else if self.elapsed >= patience {
            (self.elapsed, self.has_leader) = (0, false);
            self.raft.timeout();
        }
        self.work(host);
    }

    fn receive(&mut self, host: &mut Host<Self>, message: Message) {
        if matches!(message.body, Body::RequestVote { .. }) && self.has_leader && self.elapsed < 5 {
            return;
        }
        if matches!(message.body, Body::AppendEntries { .. }) && message.term >= self.raft.state.term {
            (self.elapsed, self.has_leader) = (0, true);
        }
        self.raft.receive(message);
        self.work(host);
    }
"""

GO_CLOCK = "&kit.Clock{HeartbeatTicks: 2, MinElectionTicks: 5, MaxElectionTicks: 11}"
RUST_CLOCK = "kit::Clock { heartbeat_ticks: 2, min_election_ticks: 5, max_election_ticks: 11, max_drift: 0.0 }"

EDITS = {
    "go": [
        ("adapter.go", r"(?m)^func \(s \*server\) Timeout.*\n.*\n.*\n", GO_TIMERS),
        ("adapter.go", r"disk Durable", "disk Durable; elapsed int; hasLeader bool"),
        ("adapter.go", r'"crash_after", "batch"},', f'"crash_after", "batch"}}, Clock: {GO_CLOCK},'),
        ("adapter.go", r'"adopt-a-newer-term",', ""),
    ],
    "rust": [
        ("src/main.rs", r"(?s)\n    fn (timeout|heartbeat)\(.*?\n    }", ""),
        ("src/main.rs", r"(?s)\n    fn receive\(.*?\n    }", RUST_TIMERS),
        ("src/main.rs", r"disk: Durable,", "disk: Durable, elapsed: u64, has_leader: bool,"),
        ("src/main.rs", r"serve\(library", f"serve(library.with_own_timers({RUST_CLOCK})"),
        ("src/main.rs", r'"adopt-a-newer-term",', ""),
        # Cargo names a program after its package, so the copy needs another name.
        ("Cargo.toml", r'name = "adapter"', 'name = "ticking"'),
        ("Cargo.lock", r'name = "adapter"', 'name = "ticking"'),
    ],
}


def ticking_template(language: str, directory: Path) -> list[str]:
    """Build such a copy in `directory`, and return the command that starts it."""
    copy = shutil.copytree(TEMPLATES / language, directory / f"ticking_{language}")
    for file, pattern, replacement in EDITS[language]:
        source, replaced = re.subn(pattern, replacement, (copy / file).read_text())
        assert replaced, f"the template has changed: {pattern}"
        (copy / file).write_text(source)
    with building():
        return [str(go_program(copy, copy.name) if language == "go" else rust_program(copy))]
