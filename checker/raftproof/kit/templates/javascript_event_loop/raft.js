// A tiny Raft (Figure 2 of the paper), with five timers and remote calls. Replace it with your library.
"use strict";

const ELECTION_TIMEOUT_MS = 150; // at random, up to twice as long
const HEARTBEAT_MS = 50;
const REPLICATION_DELAY_MS = 20; // lets several writes share a call
const RETRY_DELAY_MS = 30;
const APPLY_DELAY_MS = 15;

class NotLeaderError extends Error {}

class Raft {
  role = "follower";
  commit = 0;
  applied = [];

  /** `io.save` returns after the fsync, and the promise of `io.call` is rejected if no reply arrives. */
  constructor(id, peers, { term, vote, log }, io, batch) {
    Object.assign(this, { id, peers, term, vote, log, io, batch });
    this.resetElectionTimer();
  }

  // Elections

  resetElectionTimer() {
    clearTimeout(this.electionTimer);
    this.electionTimer = setTimeout(() => this.campaign(), ELECTION_TIMEOUT_MS * (1 + Math.random()));
  }

  campaign() {
    this.resetElectionTimer();
    if (this.role === "leader") return;
    Object.assign(this, { role: "candidate", term: this.term + 1, vote: this.id, votes: new Set() });
    this.save();
    this.peers.forEach((peer) => this.requestVote(peer));
    this.countVote(this.id);
  }

  async requestVote(peer) {
    const { term, log } = this;
    const request = { type: "RequestVote", term, last_index: log.length, last_term: this.termAt(log.length) };
    const reply = await this.io.call(peer, request).catch(() => ({ term, granted: false }));
    this.adoptTerm(reply.term);
    if (reply.granted && this.role === "candidate" && this.term === term) this.countVote(peer);
  }

  countVote(voter) {
    this.votes.add(voter);
    if (2 * this.votes.size <= this.peers.length + 1) return;
    this.role = "leader";
    this.match = Object.fromEntries([this.id, ...this.peers].map((server) => [server, 0]));
    this.next = Object.fromEntries(this.peers.map((peer) => [peer, this.log.length + 1]));
    clearInterval(this.heartbeatTimer);
    this.heartbeatTimer = setInterval(() => this.replicateToAll(), HEARTBEAT_MS);
    this.replicateToAll();
  }

  adoptTerm(term) {
    if (term <= this.term) return;
    Object.assign(this, { role: "follower", term, vote: null });
    this.save();
  }

  // The leader

  /** Append a write. Throws NotLeaderError. */
  propose(data) {
    if (this.role !== "leader") throw new NotLeaderError();
    this.log.push({ term: this.term, data });
    this.save();
    this.countMatch(this.id, this.log.length);
    clearTimeout(this.replicationTimer);
    this.replicationTimer = setTimeout(() => this.replicateToAll(), REPLICATION_DELAY_MS);
  }

  replicateToAll() {
    this.peers.forEach((peer) => this.replicate(peer));
  }

  async replicate(peer, retries = 1) {
    if (this.role !== "leader") return;
    const { term, commit } = this;
    const previous = this.next[peer] - 1;
    const entries = this.log.slice(previous, previous + this.batch);
    const request = { type: "AppendEntries", term, prev_index: previous, prev_term: this.termAt(previous), entries, commit };
    const reply = await this.io.call(peer, request).catch(() => null);
    if (!reply) {
      if (entries.length > 0 && retries > 0) setTimeout(() => this.replicate(peer, retries - 1), RETRY_DELAY_MS);
      return;
    }
    this.adoptTerm(reply.term);
    if (this.role !== "leader" || this.term !== term) return;
    if (reply.success) {
      this.countMatch(peer, previous + entries.length);
    } else if (reply.commit + 1 < this.next[peer]) {
      this.next[peer] = reply.commit + 1;
      await this.replicate(peer);
    }
  }

  countMatch(server, index) {
    this.match[server] = Math.max(this.match[server], index);
    this.next[server] = this.match[server] + 1;
    const replicated = Object.values(this.match).sort((a, b) => a - b)[Math.floor(this.peers.length / 2)];
    if (this.termAt(replicated) === this.term) this.commitUpTo(replicated);
  }

  // Followers

  /** Return the reply to a call. */
  handle(sender, request) {
    this.adoptTerm(request.term);
    if (request.type === "RequestVote") return { granted: this.grantsVote(sender, request), term: this.term };
    return { success: this.appends(request), term: this.term, commit: this.commit };
  }

  grantsVote(candidate, { term, last_index, last_term }) {
    const ownTerm = this.termAt(this.log.length);
    const isUpToDate = last_term > ownTerm || (last_term === ownTerm && last_index >= this.log.length);
    if (term < this.term || !isUpToDate || ![null, candidate].includes(this.vote)) return false;
    this.vote = candidate;
    this.save();
    this.resetElectionTimer();
    return true;
  }

  appends({ term, prev_index, prev_term, entries, commit }) {
    if (term < this.term) return false;
    this.role = "follower";
    this.resetElectionTimer();
    if (this.termAt(prev_index) !== prev_term) return false;
    let index = prev_index;
    for (const entry of entries) {
      if (this.termAt(++index) !== entry.term) this.log.splice(index - 1, Infinity, entry);
    }
    this.save();
    this.commitUpTo(Math.min(commit, index));
    return true;
  }

  // The log and the state machine

  commitUpTo(index) {
    if (index <= this.commit) return;
    if (this.role === "leader") this.log.slice(this.commit, index).forEach(({ data }) => this.io.acknowledge(data));
    this.commit = index;
    setTimeout(() => this.applied.push(...this.log.slice(this.applied.length, index)), APPLY_DELAY_MS);
  }

  save() {
    this.io.save({ term: this.term, vote: this.vote, log: this.log });
  }

  termAt(index) {
    return index === 0 ? 0 : this.log[index - 1]?.term;
  }
}

module.exports = { NotLeaderError, Raft };
