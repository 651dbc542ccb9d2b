// One server and its steps: a request becomes calls of a `Server`, and their effects become a step.
"use strict";

const { isDeepStrictEqual } = require("node:util");
const { idle } = require("./failures");

/** For each request: the method that it needs, the fields that are the arguments, and the event of its step. */
const REQUESTS = {
  restart: { method: "start", event: "start" },
  crash: { method: "crash" },
  deliver: { method: "receive", event: "receive" },
  timeout: { method: "timeout", event: "timeout" },
  heartbeat: { method: "heartbeat", event: "heartbeat" },
  propose: { method: "propose", fields: ["value"], event: "propose" },
  change: { method: "change", fields: ["member", "to"], event: "propose" },
  change_voters: { method: "changeVoters", fields: ["add", "remove"], event: "propose" },
  compact: { method: "compact", event: "compact" },
  read: { method: "read", fields: ["read"], event: "read" },
  transfer: { method: "transfer", fields: ["member"], event: "transfer" },
  check_quorum: { method: "checkQuorum", event: "check_quorum" },
  unreachable: { method: "unreachable", fields: ["member"], event: "other" },
  apply: { method: "apply", event: "other" },
  tick: { method: "tick", event: "other" },
  sync: { method: "store", event: "sync" },
  complete: { method: "store", event: "complete" },
  fail: { method: "store", event: "fail" },
};

/** These steps are reported only if they have a visible effect. */
const QUIET_EVENTS = ["timeout", "heartbeat", "propose", "other"];

/** Return a value as it arrives over a network. */
const serialized = (value) => JSON.parse(JSON.stringify(value));

function changeOf(before, after) {
  if (isDeepStrictEqual(before, after)) return undefined;
  let keep = 0;
  while (keep < after.length && isDeepStrictEqual(before[keep], after[keep])) keep++;
  return { keep, entries: after.slice(keep) };
}

/** Sent messages, by id. */
class Messages {
  sent = [];

  /** Store a message; return its description with its id. */
  add(message, described) {
    const id = this.sent.length;
    this.sent.push({ message, described: { ...described, id } });
    return this.sent[id].described;
  }
}

/** A server, and what raftproof knows about it. */
class Member {
  /** The state, the log and the state machine, as they were last reported. */
  known = { log: [] };
  #disk = { term: 0, vote: null, log: [] };

  constructor(server, messages) {
    this.server = server;
    this.messages = messages;
  }

  /** The capabilities that do not follow from a single method. */
  get capabilities() {
    return this.knows("timeout") ? [] : ["own_timers"];
  }

  /** The fields of a response that say what the server still waits for. */
  get waiting() {
    return {};
  }

  knows(request) {
    return Boolean(this.server[REQUESTS[request]?.method]);
  }

  /** Execute a request; return its steps. */
  async execute(request) {
    await this.take(request);
    if (request.do === "crash") return [];
    const steps = await this.report(request);
    if (request.crash_after !== undefined) await this.take({ do: "crash" });
    return steps;
  }

  /** Return the step for all that has happened since the last report, unless it is not worth reporting. */
  async report(request) {
    const before = this.known;
    await this.#observe();
    return this.#reportStep(request, before);
  }

  receive(sender, message) {
    this.server.receive(sender, message);
  }

  describe(message) {
    return this.server.describe(message);
  }

  /** Wait until the library has done all the work that follows from an input. */
  settle() {
    return idle();
  }

  /** Give the server an input. A promise that it returns may need other servers to resolve, so it is not awaited. */
  async take(request) {
    const { server } = this;
    const { host } = server;
    const { method, fields = [] } = REQUESTS[request.do];
    const received = this.messages.sent[request.message];
    host.prepare(request);
    if (request.do === "deliver") this.receive(received.described.from, received.message);
    else if (request.do === "sync") server.store(host.writes[host.stored++]);
    else if (request.do === "complete") this.#complete();
    else if (request.do === "fail") server.failed(host.writes.splice(0));
    else server[method](...fields.map((field) => request[field]));
    await this.settle();
    if (request.do === "crash") {
      host.writes = [];
      host.stored = 0;
      host.clock.cancelAll();
    }
    await this.completeAtOnce();
  }

  /** In a run without pending writes, each write is part of the step that began it. */
  async completeAtOnce() {
    const { host } = this.server;
    while (host.writes.length > 0 && !host.hasPendingWrites && host.mayWrite()) {
      this.#complete();
      await this.settle();
    }
  }

  #complete() {
    const { host } = this.server;
    if (host.stored === 0) this.server.store(host.writes[host.stored++]);
    host.stored--;
    this.server.written(host.writes.shift());
  }

  async #observe() {
    const log = await this.server.log();
    const applied = (await this.server.applied?.()) ?? [];
    this.known = serialized({ state: { ...this.server.state(), last: log.length }, log, applied });
  }

  #reportStep(request, before) {
    const { host } = this.server;
    const { event } = REQUESTS[request.do];
    const { state, log, applied } = this.known;
    const effects = {
      message: this.messages.sent[request.message]?.described,
      read: request.read,
      failed_call: request.failed_call,
      log: changeOf(before.log, log),
      applied: changeOf(event === "start" ? [] : before.applied, applied),
      answers: host.answers.length > 0 ? host.answers : undefined,
      refused: host.refused.length > 0 ? host.refused : undefined,
      acknowledged: host.acknowledged.length > 0 ? host.acknowledged : undefined,
      ...(host.hasPendingWrites && { disk: this.#diskChange(), pending: host.writes.length }),
    };
    const sends = host.sent.map(({ to, message }) =>
      this.messages.add(message, { ...this.describe(message), from: host.name, to }),
    );
    const hasOutput = sends.length > 0 || Object.values(effects).some(Boolean);
    if (!hasOutput && QUIET_EVENTS.includes(event) && isDeepStrictEqual(state, before.state)) return [];
    const isUnseen = host.hasLostWrite && sends.length + host.acknowledged.length === 0;
    return [{ server: host.name, event, state, ...effects, sends, ...(isUnseen && { lost_write: true }) }];
  }

  #diskChange() {
    const before = this.#disk;
    this.#disk = serialized(this.server.diskState());
    if (isDeepStrictEqual(before, this.#disk)) return undefined;
    return { ...this.#disk, log: changeOf(before.log, this.#disk.log) };
  }
}

module.exports = { Member, Messages, serialized };
