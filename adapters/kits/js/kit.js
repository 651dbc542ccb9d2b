// The JavaScript kit implements the adapter protocol. Extend `Server` with the calls into your library, and call `serve`.
//
// Load this module before the library, because it replaces the timers and Math.random: see host.js.
"use strict";

const readline = require("node:readline");
const { Cluster, reportFailure, serialized, uncaught } = require("./cluster");

/**
 * A server of a library, with its disk. The object outlives crashes. An exception or an unhandled rejection means that
 * the library has failed. The formats of states, entries and messages are those of docs/reference/traces.md.
 *
 * A subclass has these methods. After each input, the kit waits until the library has no more work.
 *
 * - `start()`: create the library's server from the disk alone.
 * - `crash()`: drop all but the disk. Leave it out if "crash" is unsupported.
 * - `timeout()`, `heartbeat()`: let the timer expire.
 * - `propose(value)`: request a write. If the library refuses it, call `host.refuse`.
 * - `receive(sender, message)`: deliver a message.
 * - `state()`: return term, vote, role and commit.
 * - `log()`: return all entries from index 1 on, or a promise of them.
 * - `describe(message)`: return the type, the term and the other fields of a message.
 *
 * Each of these optional methods declares the capability of its name:
 *
 * - `applied()`: return all entries that the state machine has applied. `read` and `apply` require this method.
 * - `change(member, to)`: make a server a "voter" or a "learner", or "removed".
 * - `changeVoters(add, remove)`: change several voters by joint consensus.
 * - `compact()`: replace the applied entries with a snapshot.
 * - `read(name)`: begin a linearizable read, which `host.answer` ends.
 * - `transfer(member)`: transfer the leadership.
 * - `checkQuorum()`: no quorum has answered for an election timeout.
 * - `apply()`: with `host.laggingApply`, apply the oldest committed entry that is waiting.
 * - `tick()`: with `host.ticks`, let one tick pass, for example with `host.advanceClock`. Requires `library.clock`.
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

  /** Return the objects that the hash covers. Add any state that is hidden in #private fields or closures. */
  hashed() {
    return this;
  }

  /** Tell the library that these writes have failed. An exception stops the server. */
  failed(writes) {
    throw new Error("a write has failed, and the server stops");
  }
}

/**
 * Respond to the requests on stdin, until it ends. The library's own output goes to stderr.
 *
 * @param library.name the library and its version, for reports
 * @param library.network "duplicating", "unordered" or "fifo"
 * @param library.configurationFrom "applied" or "appended": when a membership change takes effect
 * @param library.can capabilities without a method: "run", "learners", "crash_after", "pre_vote", "batch", "hears_leader"
 * @param library.promises takes a `Host`, and returns the optional duties that the library fulfils with the settings of
 *   that run, such as "forward-writes"; docs/reference/duties.md lists them
 * @param library.options for each option of the library, the integers that a run may draw, the default first
 * @param library.clock the library's timers: `{ heartbeat_ticks, min_election_ticks, max_election_ticks, max_drift }`
 * @param library.leftOut the fields that the hash leaves out, each as "Class.field": loggers, random timeouts
 * @param library.unsupported requests for which the library has no feature, such as "crash", each with the reason
 * @param library.newServer takes a `Host`, and returns a server with an empty disk
 */
async function serve(library) {
  const cluster = new Cluster(library);
  process.on("unhandledRejection", (error) => uncaught.push(error));
  process.on("uncaughtException", (error) => uncaught.push(error));
  console.log = console.info = console.debug = console.error;

  for await (const line of readline.createInterface({ input: process.stdin })) {
    const response = await cluster.respond(JSON.parse(line)).catch(reportFailure);
    process.stdout.write(`${JSON.stringify(response)}\n`);
  }
}

module.exports = { Server, serialized, serve };
