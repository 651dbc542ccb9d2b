// A translation of ../stub_python/stub.py.
"use strict";

const { Server, serve } = require("../../../../checker/raftproof/kit/javascript");

class Stub extends Server {
  savedTerm = 0;
  savedLog = [];
  starts = 0;

  start() {
    Object.assign(this, { term: this.savedTerm, entries: [...this.savedLog], commit: 0, appliedIndex: 0 });
    this.starts++;
  }

  crash() {
    this.entries = [];
    if (this.host.mayWrite()) this.savedTerm = 9;
    this.host.refuse("change");
  }

  read(name) {
    if (name === "r13") this.host.refuse(name);
    else this.host.answer(name, this.appliedIndex);
  }

  timeout() {
    this.host.refuse("transfer");
    this.host.refuse("change");
    this.term++;
    if (this.host.mayWrite()) this.savedTerm = this.term;
    this.record("timeout");
  }

  async propose(value) {
    const { seed, preVote, batch, options } = this.host;
    await new Promise(setImmediate); // the kit must wait for asynchronous work, and notice its failure
    if (value === "panic") throw new Error("the stub stops");
    else if (value === "setup") this.record(`${seed} ${preVote} ${batch ?? 0} ${options.limit} ${options.offset}`);
    else if (value === "starts") this.record(`${this.starts}`);
    else if (value === "refuse") this.host.refuse(value);
    else if (value === "send and refuse") {
      this.heartbeat();
      this.host.refuse(value);
    } else this.record(value);
  }

  written(index) {
    this.commit = index;
    if (!this.host.laggingApply) this.appliedIndex = index;
    this.heartbeat();
  }

  failed(writes) {
    if (writes.length === 1) super.failed(writes);
    this.entries.splice(-writes.length);
  }

  record(data, configuration) { this.host.write(this.entries.push({ term: 1, data, configuration })); }
  heartbeat() { this.host.send("2", this.commit); }
  receive(sender, message) { this.record(`receive ${message} ${this.host.hearsLeader}`); }
  change(member, to) { this.record(to, { voters: ["1"], learners: [member] }); }
  changeVoters(add, remove) { this.record("joint", { voters: add, outgoing: remove }); }
  compact() { this.record("compact"); }
  transfer(member) { this.record(`transfer ${member}`); }
  unreachable(peer) { this.record(`unreachable ${peer}`); }
  checkQuorum() { this.record("check_quorum"); }
  tick() { if (this.host.ticks) this.record("tick"); }
  apply() { this.appliedIndex = Math.min(this.appliedIndex + 1, this.commit); }
  store(index) { this.savedLog.push(this.entries[index - 1]); }
  voteIn(term) { return term ? this.host.name : null; }
  diskState() { return { term: this.savedTerm, vote: this.voteIn(this.savedTerm), log: this.savedLog }; }
  state() { return { term: this.term, vote: this.voteIn(this.term), role: "follower", commit: this.commit }; }
  log() { return this.entries; }
  applied() { return this.entries.slice(0, this.appliedIndex); }
  describe(commit) { return { type: "Heartbeat", term: 1, commit }; }
}

serve({
  name: "stub",
  network: "fifo",
  configurationFrom: "appended",
  can: ["crash_after", "pre_vote", "batch", "hears_leader", "learners", "lease_free_reads"],
  promises: ({ preVote, options }) => [
    ...(preVote ? ["append-or-refuse-writes"] : []),
    ...(options.offset === 0 ? ["forward-writes"] : []),
  ],
  options: { limit: [2 ** 40, 1], offset: [7, 0, -1] },
  clock: { heartbeat_ticks: 1, min_election_ticks: 5, max_election_ticks: 9, max_drift: 0.25 },
  newServer: (host) => new Stub(host),
});
