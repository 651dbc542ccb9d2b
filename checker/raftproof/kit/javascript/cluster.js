// The adapter protocol for a whole cluster: it begins runs, and routes requests.
"use strict";

const { EventLoopServer } = require("./event_loop");
const { Host } = require("./host");
const { Member, Messages } = require("./member");
const { LoopMember, measureTiming } = require("./timers");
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
  unreachable: "unreachable",
  apply: "apply",
  tick: "tick",
  pending_writes: "store",
};

class Cluster {
  #library;
  #begun;
  #members;
  #messages;
  #hasEventLoop;
  #timing;

  constructor(library) {
    this.#library = library;
  }

  async respond(request) {
    if (request.do === "begin") return this.#begin(request);
    const name = request.do === "deliver" ? this.#messages.sent[request.message].described.to : request.server;
    return this.#ask(this.#members.get(name), request);
  }

  async #ask(member, request) {
    const reason = member.server.unsupported?.[request.do] ?? this.#library.unsupported?.[request.do];
    if (reason) return { unsupported: reason };
    if (!member.knows(request.do)) return { unsupported: `this adapter does not know ${request.do}` };
    return { steps: await member.execute(request), ...member.waiting };
  }

  #newMember(name) {
    const messages = this.#messages;
    const server = this.#newServer(name, this.#begun);
    return server instanceof EventLoopServer ? new LoopMember(server, messages, this.#timing) : new Member(server, messages);
  }

  #newServer(name, begin) {
    const host = new Host(name, begin, this.#library.options);
    return this.#library.newServer(host);
  }

  /** Return whether the adapter lets time pass in one of the two ways. */
  #hasTimers(member) {
    if (member.knows("timeout")) return member.knows("heartbeat");
    return !member.knows("heartbeat") && member.knows("tick") && this.#library.clock;
  }

  async #begin(request) {
    const { servers, spares = [], pending_writes } = request;
    const { name: peer, configurationFrom, can = [], options, timing } = this.#library;
    const hasEventLoop = (this.#hasEventLoop ??= this.#newServer(servers[0], request) instanceof EventLoopServer);
    if (hasEventLoop) this.#timing ??= timing ?? (await measureTiming((name, begin) => this.#newServer(name, begin)));
    const { network = hasEventLoop ? "unordered" : "duplicating" } = this.#library;
    this.#begun = request;
    this.#messages = new Messages();
    this.#members = new Map([...servers, ...spares].map((name) => [name, this.#newMember(name)]));
    const first = this.#members.get(servers[0]);
    const { server, capabilities, lacking, clock = this.#library.clock } = first;
    if (!this.#hasTimers(first)) {
      return { error: "invalid server: expected both timeout and heartbeat, or only tick with a clock" };
    }
    if (spares.length > 0 && !server.change && !server.changeVoters) return { unsupported: "no membership changes" };
    if (pending_writes && !server.store) return { unsupported: "no pending writes" };
    const promises = this.#library.promises?.(server.host) ?? [];
    const steps = [];
    for (const member of this.#members.values()) steps.push(...(await member.execute({ do: "restart" })));
    return {
      peer,
      kit: `javascript ${version}`,
      header: { format: "raftproof/trace/1", servers, network, configuration_from: configurationFrom, pending_writes },
      can: [...can, ...capabilities, ...Object.keys(OPTIONAL_METHODS).filter((name) => server[OPTIONAL_METHODS[name]])],
      promises: promises.length > 0 ? promises : undefined,
      options,
      clock,
      cannot: lacking,
      steps,
    };
  }
}

module.exports = { Cluster };
