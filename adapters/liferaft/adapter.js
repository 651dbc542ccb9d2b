// A lockstep adapter for liferaft: see docs/findings/liferaft.md.
"use strict";

const { serialized, serve } = require("../kits/js/kit");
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

function send(cluster, to, original, receive) {
  // The reply to a stale message is a promise that the library does not await. Its JSON is {}, which has no effect.
  if (!original?.type) return;
  const packet = serialized(original);
  cluster.send({ ...tracedFields(packet), from: packet.address, to, term: packet.term }, () => receive(packet));
}

class Server {
  constructor(name, names, cluster) {
    this.raft = new Raft(name, { Log, adapter: () => memdown() });
    for (const to of names) {
      this.raft.join(to, (request, callback) => {
        const reply = (response) => send(cluster, name, response, (packet) => callback(undefined, packet));
        send(cluster, to, request, (packet) => cluster.servers.get(to).raft.emit("data", packet, reply));
      });
    }
  }

  timeout() {
    const { election, heartbeat } = this.raft.timers.timers;
    (election ?? heartbeat).timer.expire();
  }

  heartbeat() {
    this.raft.timers.timers.heartbeat.timer.expire();
  }

  propose(value) {
    this.raft.command(value);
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
}

serve({
  peer: `liferaft ${require("liferaft/package.json").version}`,
  network: "fifo",
  unsupported: { crash: "the library does not store term and vote", change: "join and leave are not replicated" },
  Server,
});
