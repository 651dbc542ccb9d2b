// The surroundings of a server: its network, its disk writes and its clock.
"use strict";

const { Clock } = require("./clock");

class Host {
  /** The pending writes, oldest first, and how many of them are on the disk. */
  writes = [];
  stored = 0;
  #effectsLeft;

  constructor(name, begin, declaredOptions = {}) {
    /** "1", "2" and so on. */
    this.name = name;
    /** The names of the first voters, and of the servers that can join. */
    this.firstMembers = begin.servers;
    this.spares = begin.spares ?? [];
    this.seed = begin.seed ?? 0;
    this.preVote = begin.pre_vote ?? false;
    /** The maximum number of entries in one AppendEntries; undefined if the adapter may choose. */
    this.batch = begin.batch;
    /** This run's value for each declared option. */
    this.options = Object.fromEntries(
      Object.entries(declaredOptions).map(([option, values]) => [option, begin.options?.[option] ?? values[0]]),
    );
    /** Whether committed entries must wait for `apply`. */
    this.laggingApply = begin.lagging_apply ?? false;
    /** Whether the library's own timers run, driven by `tick`. */
    this.ticks = begin.ticks ?? false;
    this.hasPendingWrites = begin.pending_writes ?? false;
    this.clock = new Clock(`${this.seed} ${name}`);
    this.prepare({});
  }

  /** Forget the effects of the last request. Only the kit calls this method. */
  prepare(request) {
    this.clock.activate();
    /** For the message being delivered: whether the server has heard from a leader recently. */
    this.hearsLeader = request.hears_leader ?? false;
    this.hasLostWrite = false;
    // A library that flushes as it closes must not save anything in a crash.
    this.#effectsLeft = request.do === "crash" ? 0 : (request.crash_after ?? Infinity);
    this.beginStep();
  }

  /** Forget the outputs that have been reported. Only the kit calls this method. */
  beginStep() {
    this.sent = [];
    this.answers = [];
    this.refused = [];
    this.acknowledged = [];
  }

  /** Whether a simulated crash has cut the present step short. */
  get hasCrashed() {
    return this.#effectsLeft < 0;
  }

  /** Call this before each disk write, and write only if it returns true: the server may have crashed. */
  mayWrite() {
    if (--this.#effectsLeft < 0) this.hasLostWrite = true;
    return !this.hasLostWrite;
  }

  /** Begin a write that completes later: the kit passes it to `store`, and then to `written`. */
  write(write) {
    this.writes.push(write);
  }

  /** Send a message. Nothing may change it later, because it can be delivered many times. */
  send(to, message) {
    if (--this.#effectsLeft >= 0) this.sent.push({ to, message });
  }

  /** Answer a read from a state machine that has applied this number of entries. */
  answer(read, applied) {
    if (this.#effectsLeft >= 0) this.answers.push({ read, applied });
  }

  /**
   * Report that the library has promised a client that its write is committed, and not merely accepted.
   * The data of the write's entry must contain the value.
   */
  acknowledge(value) {
    if (this.#effectsLeft >= 0) this.acknowledged.push(value);
  }

  /**
   * Report that the library has refused a client's request, now or after it had accepted the request at first.
   *
   * @param request the name of a read, the value of a write, "change" for a membership change, or "transfer"
   */
  refuse(request) {
    if (this.#effectsLeft >= 0) this.refused.push(request);
  }
}

module.exports = { Host };
