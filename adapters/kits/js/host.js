// The surroundings of a server: its network, its disk writes, its timers and its random numbers.
"use strict";

const { createHash } = require("node:crypto");

/** The host of the server that is running. Timers and random numbers belong to that server. */
let current;

class Host {
  /** The pending writes, oldest first, and how many of them are on the disk. */
  writes = [];
  stored = 0;
  /** In a run with ticks, the time on this server's clock, and the deadline and the period of each timer. */
  nowMs = 0;
  timers = new Map();
  #effectsLeft;
  #draws = 0;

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
    this.prepare({});
  }

  /** Forget the effects of the last request. Only the kit calls this method. */
  prepare(request) {
    current = this;
    /** For the message being delivered: whether the server has heard from a leader recently. */
    this.hearsLeader = request.hears_leader ?? false;
    this.sent = [];
    this.answers = [];
    this.refused = [];
    this.hasLostWrite = false;
    this.#effectsLeft = request.crash_after ?? Infinity;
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
   * Report that the library has refused a client's request, now or after it had accepted the request at first.
   *
   * @param request the name of a read, the value of a write, "change" for a membership change, or "transfer"
   */
  refuse(request) {
    if (this.#effectsLeft >= 0) this.refused.push(request);
  }

  /** For `tick`: advance this server's `Date.now`, and fire each due `setTimeout` and `setInterval` once. */
  advanceClock(milliseconds) {
    this.nowMs += milliseconds;
    for (const [timer, schedule] of [...this.timers].sort(([, a], [, b]) => a.deadlineMs - b.deadlineMs)) {
      if (schedule.deadlineMs > this.nowMs) break;
      if (schedule.repeats) schedule.deadlineMs += schedule.delayMs;
      else this.timers.delete(timer);
      timer.expire();
    }
  }

  /** Return a number in [0, 1) that depends only on the seed, the server and its earlier draws. */
  random() {
    return createHash("sha256").update(`${this.seed} ${this.name} ${this.#draws++}`).digest().readUInt32BE() / 2 ** 32;
  }
}

// No timer expires by itself. In a run without ticks, the adapter calls `expire` on the handle that the library keeps.
function startTimer(repeats, callback, delayMs = 0, ...values) {
  const timer = { expire: () => callback(...values), ref: () => timer, unref: () => timer };
  if (current?.ticks) current.timers.set(timer, { deadlineMs: current.nowMs + delayMs, delayMs, repeats });
  return timer;
}

function cancelled() {}

globalThis.setTimeout = startTimer.bind(null, false);
globalThis.setInterval = startTimer.bind(null, true);
globalThis.clearTimeout = globalThis.clearInterval = (timer) => {
  if (timer) timer.expire = cancelled;
  current?.timers.delete(timer);
};

const realNow = Date.now;
const realRandom = Math.random;
Date.now = () => (current?.ticks ? current.nowMs : realNow());
Math.random = () => current?.random() ?? realRandom();

module.exports = { Host };
