// A tiny Raft (Figure 2 of the paper). Replace it with your library.
"use strict";

class Raft {
  role = "follower";
  commit = 0;
  votes = {};
  next = {};
  match = {};

  /** `io` is the disk and the network; its `save` returns after the fsync. `batch` limits the entries per message. */
  constructor(id, members, batch, { term, vote, log }, io) {
    Object.assign(this, { id, members, batch, term, vote, log, io });
    this.peers = members.filter((member) => member !== id);
  }

  timeout() {
    if (this.role === "leader") return;
    Object.assign(this, { role: "candidate", term: this.term + 1, vote: this.id, votes: {} });
    this.save();
    const index = this.log.length;
    for (const peer of this.peers) this.send(peer, "RequestVote", { index, indexTerm: this.termAt(index) });
    this.countVote(this.id);
  }

  heartbeat() {
    if (this.role === "leader") this.peers.forEach((peer) => this.sendEntries(peer));
  }

  /** Append a write, and return whether it was accepted. Only a leader accepts writes. */
  propose(data) {
    if (this.role !== "leader") return false;
    this.log.push({ term: this.term, data });
    this.save();
    this.countMatch(this.id, this.log.length);
    this.heartbeat();
    return true;
  }

  receive(sender, message) {
    const { type, term, ok, index } = message;
    if (term > this.term) {
      Object.assign(this, { role: "follower", term, vote: null });
      this.save();
    }
    if (type === "RequestVote") this.handleRequestVote(sender, message);
    else if (type === "AppendEntries") this.handleAppendEntries(sender, message);
    else if (term < this.term) return;
    else if (type === "RequestVoteResponse" && this.role === "candidate" && ok) this.countVote(sender);
    else if (type === "AppendEntriesResponse" && this.role === "leader") {
      if (ok) this.countMatch(sender, index);
      else if (index + 1 < this.next[sender]) {
        this.next[sender] = index + 1;
        this.sendEntries(sender);
      }
    }
  }

  handleRequestVote(candidate, { term, index, indexTerm }) {
    const lastTerm = this.termAt(this.log.length);
    const isUpToDate = indexTerm > lastTerm || (indexTerm === lastTerm && index >= this.log.length);
    const ok = term === this.term && isUpToDate && [null, candidate].includes(this.vote);
    if (ok) {
      this.vote = candidate;
      this.save();
    }
    this.send(candidate, "RequestVoteResponse", { ok });
  }

  handleAppendEntries(leader, { term, index, indexTerm, entries, commit }) {
    if (term === this.term) this.role = "follower";
    if (term < this.term || this.termAt(index) !== indexTerm) {
      this.send(leader, "AppendEntriesResponse", { ok: false, index: this.commit });
      return;
    }
    for (const entry of entries) {
      if (this.termAt(++index) !== entry.term) this.log.splice(index - 1, Infinity, entry);
    }
    this.save();
    this.commit = Math.max(this.commit, Math.min(commit, index));
    this.send(leader, "AppendEntriesResponse", { ok: true, index });
  }

  countVote(voter) {
    this.votes[voter] = true;
    if (!this.isMajority((member) => this.votes[member])) return;
    this.role = "leader";
    for (const member of this.members) {
      this.next[member] = this.log.length + 1;
      this.match[member] = 0;
    }
    this.heartbeat();
  }

  countMatch(server, index) {
    this.match[server] = Math.max(this.match[server], index);
    this.next[server] = this.match[server] + 1;
    const known = this.commit;
    for (; index > this.commit; index--) {
      const isReplicated = this.isMajority((member) => this.match[member] >= index);
      if (isReplicated && this.termAt(index) === this.term) this.commit = index;
    }
    for (const { data } of this.log.slice(known, this.commit)) this.io.acknowledge(data);
  }

  isMajority(agrees) {
    return this.members.filter(agrees).length > this.members.length / 2;
  }

  sendEntries(peer) {
    const index = this.next[peer] - 1;
    const entries = this.log.slice(index, index + this.batch);
    this.send(peer, "AppendEntries", { index, indexTerm: this.termAt(index), entries, commit: this.commit });
  }

  send(to, type, fields) {
    this.io.send(to, { type, term: this.term, ...fields });
  }

  save() {
    this.io.save({ term: this.term, vote: this.vote, log: this.log });
  }

  termAt(index) {
    return index === 0 ? 0 : this.log[index - 1]?.term;
  }
}

module.exports = { Raft };
