// The lockstep protocol (docs/guides/lockstep.md) for libraries in JavaScript that cannot restart a server.
// Load this module before the library: it replaces the timers.
"use strict";

const readline = require("node:readline");
const { isDeepStrictEqual } = require("node:util");

// No timer expires by itself. An adapter calls `expire` on the handle that the library keeps.
globalThis.setTimeout = globalThis.setInterval = (callback) => ({ expire: callback });
globalThis.clearTimeout = globalThis.clearInterval = (timer) => {
  if (timer) timer.expire = () => {};
};

/** Wait until the library has no more work. It does no I/O, so only immediates can be pending. */
async function idle() {
  do await new Promise(setImmediate);
  while (process.getActiveResourcesInfo().includes("Immediate"));
}

/** Return a value as it arrives over a network. */
const serialized = (value) => JSON.parse(JSON.stringify(value));

class Cluster {
  servers = new Map();
  #logs = new Map();
  #sent = [];

  /** Put a message into the network. `deliver` hands it to its receiver. */
  send(message, deliver) {
    this.#sent.push({ message: { ...message, id: this.#sent.length }, deliver });
  }

  async start(names, Server) {
    const steps = [];
    for (const name of names) {
      steps.push(await this.#step(name, "start", () => this.servers.set(name, new Server(name, names, this))));
    }
    return steps;
  }

  async execute(request) {
    if (request.do === "deliver") {
      const { message, deliver } = this.#sent[request.message];
      return [{ ...(await this.#step(message.to, "receive", deliver)), message }];
    }
    const server = this.servers.get(request.server);
    const needsLeader = request.do !== "timeout";
    if (needsLeader !== (server.state().role === "leader")) return [];
    return [await this.#step(request.server, request.do, () => server[request.do](request.value))];
  }

  async #step(name, event, action) {
    const firstId = this.#sent.length;
    action();
    await idle();
    const server = this.servers.get(name);
    const [known, log] = [this.#logs.get(name) ?? [], await server.log()];
    this.#logs.set(name, log);
    let keep = 0;
    while (keep < log.length && isDeepStrictEqual(known[keep], log[keep])) keep++;
    return {
      server: name,
      event,
      state: { ...server.state(), last: log.length },
      log: keep < Math.max(known.length, log.length) ? { keep, entries: log.slice(keep) } : undefined,
      sends: this.#sent.slice(firstId).map((sent) => sent.message),
    };
  }
}

/** Answer the requests on stdin. A `Server` has the methods timeout, heartbeat, propose, state and log. */
async function serve({ peer, network, unsupported, Server }) {
  let cluster, failure;
  const fail = (error) => (failure ??= { error: String(error) });
  process.on("unhandledRejection", fail);

  async function respond(request) {
    if (request.do in unsupported) return { unsupported: unsupported[request.do] };
    if (request.do !== "begin") return { steps: await cluster.execute(request) };
    if (request.spares) return { unsupported: unsupported.change };
    [cluster, failure] = [new Cluster(), undefined];
    const header = { format: "raftproof/trace/1", servers: request.servers, network };
    return { peer, header, steps: await cluster.start(request.servers, Server) };
  }

  for await (const line of readline.createInterface({ input: process.stdin })) {
    const response = await respond(JSON.parse(line)).catch(fail);
    console.log(JSON.stringify(failure ?? response));
  }
}

module.exports = { serialized, serve };
