// Small programs whose exceptions may or may not end a Node.js process. See programs.py.
"use strict";

const { spawnSync } = require("node:child_process");
const timers = require("node:timers/promises");

const PAUSE_MS = 11;

const fail = () => {
  throw new RangeError();
};
const failing = async () => fail();
const ignore = () => {};
const pause = () => timers.setTimeout(PAUSE_MS);

const PROGRAMS = {
  allSettled: (call) => Promise.allSettled([failing(), call()]),
  allIsCaught: (call) => Promise.all([failing(), call()]).catch(ignore),
  loserOfARace: (call) => Promise.race([call(), null]),
  anyFails: (call) => Promise.any([call(), failing()]),
  neverHandled: () => failing(),
  callIsNotHandled: (call) => call(),
  handlerOfACallFails: (call) => call().catch(fail),
  finallyDoesNotHandle: (call) => call().finally(ignore),
  timerFails: () => setTimeout(fail, PAUSE_MS),
  immediateFails: () => setImmediate(fail),
  timerIsCleared: () => clearTimeout(setTimeout(fail, PAUSE_MS)),
  timerWithoutCallback: async () => clearTimeout(setTimeout(undefined, PAUSE_MS)),
  sleepIsAborted: () => timers.setTimeout(PAUSE_MS, null, { signal: AbortSignal.abort() }),
  failsAfterTheScheduler: () => timers.scheduler.wait(PAUSE_MS).then(fail),
  timerUsesThis() {
    setTimeout(function () {
      this.unref();
    }, PAUSE_MS);
  },
  async caughtInAMicrotask() {
    const rejected = failing();
    await null;
    rejected.catch(ignore);
  },
  async caughtTooLate() {
    const rejected = failing();
    await pause();
    rejected.catch(ignore);
  },
  listensForRejections(call) {
    process.once("unhandledRejection", ignore);
    call();
  },
  listensForExceptions() {
    process.once("uncaughtException", ignore);
    setTimeout(fail, PAUSE_MS);
  },
  rejectionBecomesAnException() {
    process.once("uncaughtException", ignore);
    failing();
  },
};

function serveKit() {
  const { EventLoopServer, serve } = require("../../../../checker/raftproof/kit/javascript");

  class Runner extends EventLoopServer {
    start() {}
    propose(name) {
      if (name in PROGRAMS) PROGRAMS[name](() => this.call("2", null, PAUSE_MS));
      else setTimeout(() => this.host.send("2", String(Date.now())), Number(name));
    }
    onException(error) { this.host.refuse(error.name); }
    state() { return { term: 0, vote: null, role: this.host.name === "1" ? "leader" : "follower", commit: 0 }; }
    log() { return []; }
    describe(what) { return { type: "Other", term: 0, what }; }
  }

  const timing = { heartbeat: 1000, minElection: 6000, maxElection: 12_000 };
  serve({ name: "programs", timing, newServer: (host) => new Runner(host) });
}

function runInAProcess(name) {
  const { status, stdout } = spawnSync(process.execPath, [__filename, name], { encoding: "utf8" });
  return [name, status === 0 ? [] : [stdout.trim()]];
}

const [argument] = process.argv.slice(2);
if (argument === "real") {
  console.log(JSON.stringify(Object.fromEntries(Object.keys(PROGRAMS).map(runInAProcess))));
} else if (argument) {
  process.on("uncaughtExceptionMonitor", (error) => console.log(error.name));
  PROGRAMS[argument](() => pause().then(() => Promise.reject(new Error("no reply"))));
} else {
  serveKit();
}
