// The kit has all of an adapter but the calls of the library: the protocol of docs/reference/adapter-protocol.md.
// Extend `Server`, and call `serve`. It has none of the optional capabilities, so it does not hash states.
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
const EVENTS = { restart: "start", deliver: "receive", timeout: "timeout", heartbeat: "heartbeat", propose: "propose" };

/** These steps are reported only if they have a visible effect. */
const QUIET_EVENTS = ["timeout", "heartbeat", "propose"];

/** The surroundings of a server. */
class Host {
  sent = [];

  constructor(name, firstMembers) {
    /** "1", "2" and so on. */
    this.name = name;
    /** The names of the first voters. */
    this.firstMembers = firstMembers;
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
 */
class Server {
  constructor(host) {
    this.host = host;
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

  constructor(server, messages) {
    this.#server = server;
    this.#messages = messages;
  }

  /** Execute a request; return its steps. */
  async steps(request) {
    const { host } = this.#server;
    const received = this.#messages[request.message];
    host.sent = [];
    if (request.do === "deliver") this.#server.receive(received.described.from, received.message);
    else if (request.do === "restart") this.#server.start();
    else this.#server[request.do](request.value);
    await idle();
    if (request.do === "crash") return [];

    const log = await this.#server.log();
    const step = {
      server: host.name,
      event: EVENTS[request.do],
      message: received?.described,
      state: { ...this.#server.state(), last: log.length },
      log: changeOf(this.#log, log),
      sends: host.sent.map((sent) => this.#register(sent)),
    };
    const hasEffect = step.log || step.sends.length > 0 || !isDeepStrictEqual(step.state, this.#state);
    this.#state = step.state;
    this.#log = log;
    return hasEffect || !QUIET_EVENTS.includes(step.event) ? [step] : [];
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

  async #begin({ servers, spares }) {
    if (spares?.length) return { unsupported: "no membership changes" };
    const { name, network = "duplicating", newServer } = this.#library;
    this.#messages = [];
    this.#members = new Map();
    const steps = [];
    for (const server of servers) {
      const member = new Member(newServer(new Host(server, servers)), this.#messages);
      this.#members.set(server, member);
      steps.push(...(await member.steps({ do: "restart" })));
    }
    return { peer: name, header: { format: "raftproof/trace/1", servers, network }, can: [], steps };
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
