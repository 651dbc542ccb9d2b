// An adapter for gaggle: see docs/findings/smaller-libraries.md. The library's indexes begin at 0.
"use strict";

const { EventLoopServer, serialized, serve } = require("../../../checker/raftproof/kit/javascript/kit");
const Channel = require("gaggle/channels/channel-interface");
const Gaggle = require("gaggle/lib/gaggle");

const tracedEntry = ({ term, data }) => ({ term, data });

function tracedFields(data) {
  switch (data.type) {
    case "REQUEST_VOTE":
      return { type: "RequestVote", last_index: data.lastLogIndex + 1, last_term: Math.max(data.lastLogTerm, 0) };
    case "REQUEST_VOTE_REPLY":
      return { type: "RequestVoteResponse", granted: data.voteGranted };
    case "APPEND_ENTRIES":
      return {
        type: "AppendEntries",
        prev_index: data.prevLogIndex + 1,
        prev_term: Math.max(data.prevLogTerm, 0),
        entries: data.entries.map(tracedEntry),
        commit: data.leaderCommit + 1,
      };
    case "APPEND_ENTRIES_REPLY":
      return { type: "AppendEntriesResponse", success: data.success, index: data.success ? data.lastLogIndex + 1 : 0 };
  }
}

class GaggleServer extends EventLoopServer {
  start() {
    const { name, firstMembers } = this.host;
    const channel = (this.channel = new Channel({ id: name }));
    channel._connect = () => channel._connected();
    channel._broadcast = (packet) => firstMembers.forEach((to) => channel._send(to, packet));
    channel._send = (to, original) => {
      const packet = serialized(original);
      // A server votes for itself and acknowledges its own entries by messages. They arrive within the step.
      if (to === name) Promise.resolve().then(() => this.receive(name, packet));
      else this.host.send(to, packet);
    };
    this.raft = new Gaggle({ id: name, channel, clusterSize: firstMembers.length });
  }

  propose(value) {
    if (this.state().role === "leader") this.raft.append(value);
  }

  receive(sender, packet) {
    this.channel._recieved(sender, packet);
  }

  state() {
    const { raft } = this;
    const role = raft._state.toLowerCase();
    const match = Object.entries(raft._matchIndex).map(([name, index]) => [name, index + 1]);
    return {
      term: raft._currentTerm,
      vote: raft._votedFor,
      role,
      commit: raft.getCommitIndex() + 1,
      match: role === "leader" ? Object.fromEntries(match) : undefined,
      votes: role === "candidate" ? Object.keys(raft._votes) : undefined,
    };
  }

  log() {
    return this.raft.getLog().map(tracedEntry);
  }

  describe({ data }) {
    return { ...tracedFields(data), term: data.term };
  }
}

serve({
  name: `gaggle ${require("gaggle/package.json").version}`,
  // The duties that the library meets, or neglects only through a known bug.
  promises: () => [
    "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum", "keep-campaigning",
    "grant-a-free-vote", "adopt-a-newer-term", "answer-an-old-leader", "time-out", "wait-after-a-heartbeat",
    "wait-after-a-vote", "send-heartbeats", "keep-leading", "follow-the-leader", "acknowledge-all-entries",
    "back-off", "replicate-in-time", "commit-in-time", "append-writes", "pipeline-writes",
  ],
  network: "fifo",
  unsupported: { crash: "the library has no persistence", change: "the size of the cluster is fixed" },
  newServer: (host) => new GaggleServer(host),
});
