// No Raft: each proposal appends an entry in term 1, and its write commits it.
"use strict";

const { Server, serve } = require("../../../../adapters/kits/js/kit.js");

class Probe extends Server {
  disk = [];

  start() {
    this.memory = [...this.disk];
    this.commit = 0;
  }

  propose(data) {
    this.host.write(this.memory.push({ term: 1, data }));
  }

  store(index) {
    this.disk.push(this.memory[index - 1]);
  }

  written(index) {
    this.commit = index;
  }

  diskState() {
    return { term: Math.min(1, this.disk.length), vote: null, log: this.disk };
  }

  state() {
    return { term: Math.min(1, this.memory.length), vote: null, role: "follower", commit: this.commit };
  }

  log() {
    return [...this.memory];
  }

  crash() {}
}

serve({ name: "probe", newServer: (host) => new Probe(host) });
