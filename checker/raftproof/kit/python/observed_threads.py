"""Give each input of a `ThreadedServer` a thread, and report a request as received when a thread really handles it."""

import math
import os
from collections.abc import Callable, Mapping
from copy import deepcopy
from functools import partial
from typing import Any

from raftproof.common.errors import UsageError
from raftproof.kit.python.event_loop import CALL_TIMEOUT_S, RemoteCall, RemoteReply
from raftproof.kit.python.server import Json
from raftproof.kit.python.threaded_server import ThreadedServer
from raftproof.kit.python.threads import NO_TIME_PASSES, WAITING_LOOP, Delivery, ServerThreads, SimulatedThread
from raftproof.kit.python.timers import UNMEASURED, ObservedLoopServer

MAX_DELAYED_STEPS = 1_000
"""How many steps a server's threads may take without any input or timer before we report an endless loop."""


class ObservedThreadedServer(ObservedLoopServer):
    """Executes requests on a server with threads. Its timers and calls are those of the event loop beneath them."""

    server: ThreadedServer
    _lives: tuple[ServerThreads, ...] = ()

    @property
    def capabilities(self) -> list[str]:
        return [*super().capabilities, "threads"]

    @property
    def waiting_places(self) -> list[str]:
        """The lines at which the threads of the running server wait."""
        return list(dict.fromkeys(thread.place for thread in self._lives[-1].alive)) if self._is_up else []

    @property
    def waiting(self) -> Json:
        has_write = self._is_up and self._lives[-1].holds(lambda delivery: delivery.request["do"] == "propose")
        return {"waits": True} if has_write or self.server.waiting_calls else {}

    def _unwind(self) -> None:
        for threads in self._lives:
            threads.unwind()

    def _enter_first_directory(self) -> None:
        if self.server.runs_in_folder and not self.server.host.directory.start:
            os.chdir(self.server.host.folder)
        else:
            super()._enter_first_directory()

    def _start_input(self, method: str, *arguments: Any) -> None:
        if method == "start":
            # A call without a timeout must be able to outlast an election, because late replies reveal bugs.
            timeout = CALL_TIMEOUT_S if self._timing is UNMEASURED else 2 * self._timing.max_election
            self._lives += (ServerThreads(self.server, timeout, self._timing.min_election or math.inf),)
        work = partial(getattr(self.server, method), *arguments)
        if method == "propose":  # its step is reported at once, so it is followed only for the sake of `waiting`
            SimulatedThread(self._lives[-1], work, Delivery({"do": method}, is_handled=True))
        else:
            self._start_thread(work)

    def _respond(self, sender: str, call: RemoteCall) -> None:  # type: ignore[override]
        def respond() -> None:
            result = self.server.respond(sender, deepcopy(call.request))
            self.server.host.send(sender, RemoteReply(call, deepcopy(result)))

        self._start_thread(respond)

    def _start_thread(self, work: Callable[[], object]) -> None:
        threads = self._lives[-1]
        SimulatedThread(threads, work, threads.delivery)

    def _steps(self, request: Mapping[str, Any]) -> list[Json]:
        execute = partial(super()._steps, request)
        steps = self._handle(Delivery(request), execute) if self._delivers_request(request) else execute()
        return steps + self._delayed_steps()

    def _delayed_steps(self) -> list[Json]:
        """Resume the threads that need a step of their own. No time passes meanwhile.

        Brief pauses are skipped only once for each peer's request. Otherwise threads that poll could hand a lock or a
        request back and forth forever.
        """
        steps: list[Json] = []
        resumed: list[Delivery] = []
        while self._is_up and self._has_delayed_work:
            thread = self._lives[-1].delayed.popleft()
            delivery = thread.delivery
            assert delivery is not None
            if len(resumed) == MAX_DELAYED_STEPS:
                raise UsageError(f"{thread.place} {NO_TIME_PASSES}: expected {WAITING_LOOP}")
            skips_pauses = delivery.request["do"] == "deliver" and delivery not in resumed
            resumed.append(delivery)
            steps += self._handle(delivery, partial(self._resume, thread, delivery, skips_pauses))
        return steps

    @property
    def _has_delayed_work(self) -> bool:
        return bool(self._lives[-1].delayed)

    def _delivers_request(self, request: Mapping[str, Any]) -> bool:
        """Return whether `request` delivers a peer's RPC request, as opposed to a response or any other input."""
        if request["do"] != "deliver" or isinstance(self._messages.sent[request["message"]].message, RemoteReply):
            return False
        return not str(self._messages.described[request["message"]].get("type")).endswith("Response")

    def _resume(self, thread: SimulatedThread, delivery: Delivery, skips_pauses: bool) -> list[Json]:
        self.server.host.prepare({})
        self._run(thread.resume, skips_pauses)
        self._complete_at_once()
        steps = self._whole_step({"do": "other"} if delivery.is_handled else delivery.request)
        self._note_leader(steps)
        return steps

    def _handle(self, delivery: Delivery, execute: Callable[[], list[Json]]) -> list[Json]:
        """Let the threads work on a delivered request. If it is still blocked or queued, report no receipt yet."""
        threads, before = self._lives[-1], self._state
        threads.delivery = delivery
        steps = execute()
        threads.delivery = None
        if not threads.holds(lambda held: held is delivery) or any(needs_request(step, before) for step in steps):
            delivery.is_handled = True
            return steps
        return [step | {"event": "other", "message": None} for step in steps]


def needs_request(step: Json, before: Json) -> bool:
    """Return whether a step must have handled a peer's request, because it sends, votes, commits or changes the log."""
    state = step["state"]
    has_voted = state["vote"] is not None and (state["term"], state["vote"]) != (before["term"], before["vote"])
    return bool(step["sends"] or "log" in step or has_voted or state["commit"] != before["commit"])
