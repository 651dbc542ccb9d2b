// The adapter protocol: requests become calls of a `Server`, and their effects become steps.
"use strict";

const { createHash } = require("node:crypto");
const { isDeepStrictEqual } = require("node:util");
const { dump } = require("./dump");
const { Host } = require("./host");
const { version } = require("./package.json");

/** The method of `Server` that declares each of these capabilities. */
const OPTIONAL_METHODS = {
  applied: "applied",
  change: "change",
  change_voters: "changeVoters",
  compact: "compact",
  read: "read",
  transfer: "transfer",
  check_quorum: "checkQuorum",
  apply: "apply",
  tick: "tick",
  pending_writes: "store",
};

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
  apply: { method: "apply", event: "other" },
  tick: { method: "tick", event: "other" },
  sync: { method: "store", event: "sync" },
  complete: { method: "store", event: "complete" },
  fail: { method: "store", event: "fail" },
};

/** These steps are reported only if they have a visible effect. */
const QUIET_EVENTS = ["timeout", "heartbeat", "propose", "other"];

/** The exceptions and rejections that nobody has caught. `idle` throws the first of them. */
const uncaught = [];

/** Return a value as it arrives over a network. */
const serialized = (value) => JSON.parse(JSON.stringify(value));

/** Wait until the library has no more work. It does no I/O, so only immediates can be pending. */
async function idle() {
  do await new Promise(setImmediate);
  while (process.getActiveResourcesInfo().includes("Immediate"));
  if (uncaught.length > 0) throw uncaught.splice(0)[0];
}

/** Return the response for a failed library. Its remaining work must not fail during a later request. */
async function reportFailure(error) {
  await idle().catch(() => {});
  return { error: String(error) };
}

function changeOf(before, after) {
  if (isDeepStrictEqual(before, after)) return undefined;
  let keep = 0;
  while (keep < after.length && isDeepStrictEqual(before[keep], after[keep])) keep++;
  return { keep, entries: after.slice(keep) };
}

const durablePart = ({ state, log }) => [state.term, state.vote, log];

/** Sent messages, by id. With `mergesEqual`, equal messages have the same id. */
class Messages {
  sent = [];
  #ids;

  constructor(mergesEqual) {
    if (mergesEqual) this.#ids = new Map();
  }

  /** Store a message; return its description with its id. */
  add(message, described) {
    const key = this.#ids && JSON.stringify([described, dump(message)]);
    const id = this.#ids?.get(key) ?? this.sent.length;
    this.#ids?.set(key, id);
    this.sent[id] ??= { message, described: { ...described, id } };
    return this.sent[id].described;
  }
}

/** A server, and what raftproof knows about it. */
class Member {
  #messages;
  #known = { log: [] };
  #disk = { term: 0, vote: null, log: [] };

  constructor(server, messages) {
    this.server = server;
    this.#messages = messages;
  }

  /** Execute a request; return its steps. */
  async execute(request) {
    const { host } = this.server;
    await this.#take(request);
    if (request.do === "crash") return [];
    const before = this.#known;
    await this.#observe();
    let steps = this.#reportStep(request, before);
    if (host.hasLostWrite && host.sent.length === 0) steps = await this.#reportSavedPart(steps, before);
    if (request.crash_after !== undefined) await this.#take({ do: "crash" });
    return steps;
  }

  /** Give the server an input. A promise that it returns may need other servers to resolve, so it is not awaited. */
  async #take(request) {
    const { server } = this;
    const { host } = server;
    const { method, fields = [] } = REQUESTS[request.do];
    const received = this.#messages.sent[request.message];
    host.prepare(request);
    if (request.do === "deliver") server.receive(received.described.from, received.message);
    else if (request.do === "sync") server.store(host.writes[host.stored++]);
    else if (request.do === "complete") this.#complete();
    else if (request.do === "fail") server.failed(host.writes.splice(0));
    else server[method](...fields.map((field) => request[field]));
    await idle();
    if (request.do === "crash") {
      host.writes = [];
      host.stored = 0;
      host.timers.clear();
    }
    // In a run without pending writes, each write is part of the step that began it.
    while (host.writes.length > 0 && !host.hasPendingWrites && host.mayWrite()) {
      this.#complete();
      await idle();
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
    this.#known = serialized({ state: { ...this.server.state(), last: log.length }, log, applied });
  }

  #reportStep(request, before) {
    const { host } = this.server;
    const { event } = REQUESTS[request.do];
    const { state, log, applied } = this.#known;
    const effects = {
      message: this.#messages.sent[request.message]?.described,
      read: request.read,
      log: changeOf(before.log, log),
      applied: changeOf(event === "start" ? [] : before.applied, applied),
      answers: host.answers.length > 0 ? host.answers : undefined,
      refused: host.refused.length > 0 ? host.refused : undefined,
      ...(host.hasPendingWrites && { disk: this.#diskChange(), pending: host.writes.length }),
    };
    const sends = host.sent.map(({ to, message }) =>
      this.#messages.add(message, { ...this.server.describe(message), from: host.name, to }),
    );
    const hasOutput = sends.length > 0 || Object.values(effects).some(Boolean);
    if (!hasOutput && QUIET_EVENTS.includes(event) && isDeepStrictEqual(state, before.state)) return [];
    return [{ server: host.name, event, state, ...effects, sends }];
  }

  /** The server lost a write before it sent anything, so only its earlier writes count. A restart shows them. */
  async #reportSavedPart(wholeSteps, before) {
    const inMemory = durablePart(this.#known);
    await this.#take({ do: "crash" });
    await this.#take({ do: "restart" });
    await this.#observe();
    const onDisk = durablePart(this.#known);
    if (isDeepStrictEqual(onDisk, durablePart(before))) return [];
    if (isDeepStrictEqual(onDisk, inMemory)) return wholeSteps;
    const { name } = this.server.host;
    const [term, vote, log] = onDisk;
    const role = term > before.state.term && vote === name ? "candidate" : "follower";
    const state = { term, vote, role, commit: before.state.commit, last: log.length };
    return [{ server: name, event: "other", state, log: changeOf(before.log, log) }];
  }

  #diskChange() {
    const before = this.#disk;
    this.#disk = serialized(this.server.diskState());
    if (isDeepStrictEqual(before, this.#disk)) return undefined;
    return { ...this.#disk, log: changeOf(before.log, this.#disk.log) };
  }
}

class Cluster {
  #library;
  #begun;
  #members;
  #messages;
  #distinctMessages;

  constructor(library) {
    this.#library = library;
  }

  async respond(request) {
    if (request.do === "begin") return this.#begin(request);
    if (request.do === "run") return { results: await this.#run(request) };
    const name = request.do === "deliver" ? this.#messages.sent[request.message].described.to : request.server;
    return this.#ask(this.#members.get(name), request);
  }

  async #ask(member, request) {
    const reason = this.#library.unsupported?.[request.do];
    if (reason) return { unsupported: reason };
    if (!member.server[REQUESTS[request.do]?.method]) return { unsupported: `this adapter does not know ${request.do}` };
    return { steps: await member.execute(request) };
  }

  #newMember(name, messages) {
    return new Member(this.#library.newServer(new Host(name, this.#begun, this.#library.options)), messages);
  }

  async #begin(request) {
    const { servers, spares = [], pending_writes } = request;
    const { name: peer, network = "duplicating", configurationFrom, can = [], options, clock } = this.#library;
    this.#begun = request;
    this.#messages = new Messages(false);
    this.#distinctMessages = new Messages(true);
    this.#members = new Map([...servers, ...spares].map((name) => [name, this.#newMember(name, this.#messages)]));
    const { server } = this.#members.get(servers[0]);
    if (spares.length > 0 && !server.change && !server.changeVoters) return { unsupported: "no membership changes" };
    if (pending_writes && !server.store) return { unsupported: "no pending writes" };
    const promises = this.#library.promises?.(server.host) ?? [];
    const steps = [];
    for (const member of this.#members.values()) steps.push(...(await member.execute({ do: "restart" })));
    return {
      peer,
      kit: `javascript ${version}`,
      header: { format: "raftproof/trace/1", servers, network, configuration_from: configurationFrom, pending_writes },
      can: [...can, ...Object.keys(OPTIONAL_METHODS).filter((capability) => server[OPTIONAL_METHODS[capability]])],
      promises: promises.length > 0 ? promises : undefined,
      options,
      clock,
      steps,
    };
  }

  /** Run a new server through a history and some inputs; return the results of the inputs, up to a failure. */
  async #run(request) {
    const member = this.#newMember(request.server, this.#distinctMessages);
    for (const earlier of request.history) {
      const result = await this.#ask(member, earlier).catch(reportFailure);
      if (result.error) return [result];
    }
    const results = [];
    for (const input of request.inputs) {
      const result = await this.#ask(member, input).catch(reportFailure);
      results.push(result);
      if (!result.steps) break;
      const state = dump(member.server.hashed(), this.#library.leftOut);
      result.hash = createHash("sha256").update(JSON.stringify(state)).digest("base64");
      if (request.dump) result.dump = state;
    }
    return results;
  }
}

module.exports = { Cluster, reportFailure, serialized, uncaught };
