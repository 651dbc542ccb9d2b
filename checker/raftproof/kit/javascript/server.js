// The base class of all adapters.
"use strict";

/**
 * A server of a library, with its disk. The object outlives crashes. An exception or an unhandled rejection means that
 * the library has failed. The formats of states, entries and messages are those of docs/reference/traces.md.
 *
 * No `setTimeout` or `setInterval` fires in such a server. If the library uses them, extend `EventLoopServer` instead.
 *
 * A subclass has these methods. After each input, the kit waits until the library has no more work.
 *
 * - `start()`: create the library's server from the disk alone.
 * - `crash()`: drop all but the disk. Leave it out if "crash" is unsupported.
 * - `timeout()`, `heartbeat()`: let the timer expire. If the library counts ticks, you can define only `tick` instead.
 * - `propose(value)`: request a write. Report the library's answer with `host.acknowledge` or `host.refuse`.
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
 * - `unreachable(peer)`: the connection to a peer has failed. An event loop fails its calls by itself.
 * - `apply()`: with `host.laggingApply`, apply the oldest committed entry that is waiting.
 * - `tick()`: let one tick pass. Requires `library.clock`. A server without `timeout` and `heartbeat` gets ticks in
 *   every run, and the kit declares "own_timers" for it. Others get them with `host.ticks`.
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

/** The last vote that a server has sent or given to itself, for a library that hides or reuses its own variable. */
class ObservedVote {
  term = 0;
  candidate = null;

  record(term, candidate) {
    this.term = term;
    this.candidate = candidate;
  }

  /** Return the server's vote in its current term, or null if it has not voted in that term. */
  inTerm(term) {
    return term === this.term ? this.candidate : null;
  }
}

module.exports = { ObservedVote, Server };
