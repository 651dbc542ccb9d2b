// An adapter for liferaft: see docs/findings/smaller-libraries.md.
"use strict";

const { EventLoopServer, serialized, serve } = require("../../../checker/raftproof/kit/javascript/kit");
const Raft = require("liferaft");
const Log = require("liferaft/log");
const memdown = require("memdown");

const tracedEntry = ({ term, command }) => ({ term, data: command });

function tracedFields({ type, data, last }) {
  const lastTerm = last.index ? last.term : 0; // the library gives index 0 the current term
  switch (type) {
    case "vote":
      return { type: "RequestVote", last_index: last.index, last_term: lastTerm };
    case "voted":
      return { type: "RequestVoteResponse", granted: data.granted };
    case "append":
      return {
        type: "AppendEntries",
        prev_index: last.index,
        prev_term: lastTerm,
        entries: (data ?? []).map(tracedEntry),
        commit: last.committedIndex,
      };
    case "append ack":
    case "append fail":
      return { type: "AppendEntriesResponse", success: type === "append ack", index: data.index };
    default:
      return { type: "Other", what: type };
  }
}

/** A message has the packet of the library, and the callback of the call that it begins or answers. */
class LiferaftServer extends EventLoopServer {
  start() {
    this.raft = new Raft(this.host.name, { Log, adapter: () => memdown() });
    for (const to of this.host.firstMembers) {
      this.raft.join(to, (request, callback) => this.send(to, request, { callback, isReply: false }));
    }
  }

  send(to, packet, call) {
    // The reply to a stale message is a promise that the library does not await. Its JSON is {}, which has no effect.
    if (packet?.type) this.host.send(to, { packet: serialized(packet), ...call });
  }

  propose(value) {
    if (this.raft.state === Raft.LEADER) this.raft.command(value);
  }

  receive(sender, { packet, callback, isReply }) {
    if (isReply) callback(undefined, packet);
    else this.raft.emit("data", packet, (response) => this.send(sender, response, { callback, isReply: true }));
  }

  state() {
    const { term, votes, state, log } = this.raft;
    return { term, vote: votes.for, role: Raft.states[state].toLowerCase(), commit: log.committedIndex };
  }

  async log() {
    const entries = await this.raft.log.getEntriesAfter(0);
    if (entries.some((entry, position) => entry.index !== position + 1)) throw new Error("the log has a gap");
    return entries.map(tracedEntry);
  }

  describe({ packet }) {
    return { ...tracedFields(packet), term: packet.term };
  }
}

serve({
  name: `liferaft ${require("liferaft/package.json").version}`,
  // The duties that the library meets, or neglects only through a known bug.
  promises: () => [
    "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum", "grant-a-free-vote",
    "adopt-a-newer-term", "time-out", "wait-after-a-heartbeat", "wait-after-a-vote", "send-heartbeats",
    "keep-leading", "follow-the-leader", "acknowledge-all-entries", "announce-the-election", "back-off",
    "replicate-in-time", "commit-in-time", "send-entries-at-once", "append-writes", "pipeline-writes",
  ],
  network: "fifo",
  unsupported: { crash: "the library does not store term and vote", change: "join and leave are not replicated" },
  newServer: (host) => new LiferaftServer(host),
});
