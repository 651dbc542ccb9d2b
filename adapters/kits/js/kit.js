// The kit has all of an adapter but the calls of the library: the protocol of docs/reference/adapter-protocol.md.
// Extend `Server`, and call `serve`. Its only optional capability is "pending_writes", so it hashes no states.
//
// Load this module before the library: it replaces the timers.
"use strict";

const readline = require("node:readline");
const { isDeepStrictEqual } = require("node:util");

// No timer expires by itself. An adapter calls `expire` on the handle that the library keeps.
globalThis.setTimeout = globalThis.setInterval = (callback) => ({ expire: callback });
globalThis.clearTimeout = globalThis.clearInterval = (timer) => {
  if (timer) timer.expire = () => {};
};

/** The event of the step for each request. */
const EVENTS = {
  restart: "start",
  deliver: "receive",
  ...Object.fromEntries(["timeout", "heartbeat", "propose", "sync", "complete", "fail"].map((name) => [name, name])),
};

/** These steps are reported only if they have a visible effect. */
const QUIET_EVENTS = ["timeout", "heartbeat", "propose"];

/** The surroundings of a server. */
class Host {
  sent = [];
  /** The pending writes, the oldest first, and how many of them are on the disk. */
  writes = [];
  stored = 0;

  constructor(name, firstMembers) {
    /** "1", "2" and so on. */
    this.name = name;
    /** The names of the first voters. */
    this.firstMembers = firstMembers;
  }

  /** Begin a write that completes later: the kit passes it to `store`, and then to `written`. */
  write(write) {
    this.writes.push(write);
  }

  /** Send a message. Nothing may change it later: it can be delivered many times. */
  send(to, message) {
    this.sent.push({ to, message });
  }
}

/**
 * A server of a library, with its disk. The object outlives crashes. An exception or an unhandled rejection means that
 * the library has failed. The formats of states, entries and messages are those of docs/reference/traces.md.
 *
 * A subclass has these methods. After each input, the kit waits until the library has no more work.
 *
 * - `start()`: create the library's server from the disk alone.
 * - `crash()`: drop all but the disk. Leave it out if "crash" is unsupported.
 * - `timeout()`, `heartbeat()`: let the timer expire.
 * - `propose(value)`: request a write. The library may refuse it.
 * - `receive(sender, message)`: deliver a message.
 * - `state()`: return term, vote, role and commit.
 * - `log()`: return all entries from index 1 on, or a promise of them.
 * - `describe(message)`: return the type, the term and the other fields of a message.
 *
 * A library whose writes complete later passes each to `host.write`, and needs these methods, too:
 *
 * - `store(write)`: put a write on the disk, and do not tell the library.
 * - `written(write)`: tell the library that it is on the disk.
 * - `diskState()`: return `{ term, vote, log }` of the disk, with all entries from index 1 on.
 */
class Server {
  constructor(host) {
    this.host = host;
  }

  /** Tell the library that these writes have failed. An exception stops the server. */
  failed(writes) {
    throw new Error("a write has failed, and the server stops");
  }
}

/** Return a value as it arrives over a network. */
const serialized = (value) => JSON.parse(JSON.stringify(value));

/** Wait until the library has no more work. It does no I/O, so only immediates can be pending. */
async function idle() {
  do await new Promise(setImmediate);
  while (process.getActiveResourcesInfo().includes("Immediate"));
}

function changeOf(before, after) {
  if (isDeepStrictEqual(before, after)) return undefined;
  let keep = 0;
  while (keep < after.length && isDeepStrictEqual(before[keep], after[keep])) keep++;
  return { keep, entries: after.slice(keep) };
}

/** A server, and what raftproof knows of it. */
class Member {
  #server;
  #messages;
  #state;
  #log = [];
  #disk = { term: 0, vote: null, log: [] };
  #hasPendingWrites;

  constructor(server, messages, hasPendingWrites) {
    this.#server = server;
    this.#messages = messages;
    this.#hasPendingWrites = hasPendingWrites;
  }

  /** Execute a request; return its steps. */
  async steps(request) {
    const { host } = this.#server;
    const received = this.#messages[request.message];
    host.sent = [];
    if (request.do === "deliver") this.#server.receive(received.described.from, received.message);
    else if (request.do === "restart") this.#server.start();
    else if (request.do === "sync") this.#server.store(host.writes[host.stored++]);
    else if (request.do === "complete") this.#complete();
    else if (request.do === "fail") this.#server.failed(host.writes.splice(0));
    else this.#server[request.do](request.value);
    await idle();
    if (request.do === "crash") {
      host.writes = [];
      host.stored = 0;
      return [];
    }
    // In a run without pending writes, each is part of the step that has begun it.
    while (host.writes.length > 0 && !this.#hasPendingWrites) {
      this.#complete();
      await idle();
    }

    const log = await this.#server.log();
    const step = {
      server: host.name,
      event: EVENTS[request.do],
      message: received?.described,
      state: { ...this.#server.state(), last: log.length },
      log: changeOf(this.#log, log),
      sends: host.sent.map((sent) => this.#register(sent)),
      ...(this.#hasPendingWrites && { disk: this.#diskChange(), pending: host.writes.length }),
    };
    const hasOutput = step.log || step.disk || step.pending || step.sends.length > 0;
    const hasEffect = hasOutput || !isDeepStrictEqual(step.state, this.#state);
    this.#state = step.state;
    this.#log = log;
    return hasEffect || !QUIET_EVENTS.includes(step.event) ? [step] : [];
  }

  #complete() {
    const { host } = this.#server;
    if (host.stored === 0) this.#server.store(host.writes[host.stored++]);
    host.stored--;
    this.#server.written(host.writes.shift());
  }

  #diskChange() {
    const before = this.#disk;
    this.#disk = serialized(this.#server.diskState());
    if (isDeepStrictEqual(before, this.#disk)) return undefined;
    return { ...this.#disk, log: changeOf(before.log, this.#disk.log) };
  }

  #register({ to, message }) {
    const id = this.#messages.length;
    const described = { ...this.#server.describe(message), from: this.#server.host.name, to, id };
    this.#messages.push({ message, described });
    return described;
  }
}

class Cluster {
  #library;
  #members;
  #messages;

  constructor(library) {
    this.#library = library;
  }

  async respond(request) {
    if (request.do === "begin") return this.#begin(request);
    const reason = this.#library.unsupported?.[request.do];
    if (reason) return { unsupported: reason };
    if (!(request.do in EVENTS) && request.do !== "crash") {
      return { unsupported: `this adapter does not know ${request.do}` };
    }
    const name = request.do === "deliver" ? this.#messages[request.message].described.to : request.server;
    return { steps: await this.#members.get(name).steps(request) };
  }

  async #begin({ servers, spares, pending_writes }) {
    if (spares?.length) return { unsupported: "no membership changes" };
    const { name, network = "duplicating", newServer } = this.#library;
    this.#messages = [];
    this.#members = new Map();
    const steps = [];
    let can = [];
    for (const each of servers) {
      const server = newServer(new Host(each, servers));
      can = server.store ? ["pending_writes"] : [];
      if (pending_writes && !server.store) return { unsupported: "no pending writes" };
      const member = new Member(server, this.#messages, pending_writes);
      this.#members.set(each, member);
      steps.push(...(await member.steps({ do: "restart" })));
    }
    return { peer: name, header: { format: "raftproof/trace/1", servers, network, pending_writes }, can, steps };
  }
}

/**
 * Respond to the requests on stdin, until it ends. The library's own output goes to stderr.
 *
 * @param library.name the library and its version, for reports
 * @param library.network "duplicating", "unordered" or "fifo"
 * @param library.unsupported requests for which the library has no feature, such as "crash", each with the reason
 * @param library.newServer takes a `Host`, and returns a server with an empty disk
 */
async function serve(library) {
  const cluster = new Cluster(library);
  let failure;
  const fail = (error) => (failure ??= { error: String(error) });
  process.on("unhandledRejection", fail);
  process.on("uncaughtException", fail);
  console.log = console.info = console.debug = console.error;

  for await (const line of readline.createInterface({ input: process.stdin })) {
    failure = undefined;
    const response = await cluster.respond(JSON.parse(line)).catch(fail);
    if (failure) await idle(); // the remaining work must not fail during a later request
    process.stdout.write(`${JSON.stringify(failure ?? response)}\n`);
  }
}

module.exports = { Server, serialized, serve };
