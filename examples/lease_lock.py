"""A lock service with leases and fencing tokens (Burrows, "The Chubby lock service", 2006, section 2.4).

    python examples/lease_lock.py [--wrong]

Each client takes the lock, and increments a counter. A lease may expire at any time, because its holder may pause.
With --wrong, the storage does not check the tokens, and an update is lost.
"""

import sys
from dataclasses import dataclass

from raftproof import DEFER, Deliver, Network, Send, Step, System, always, check, describe, leads_to, sometimes

LOCK = 0
STORAGE = 1


@dataclass(frozen=True)
class Lease:
    token: int = 0
    is_held: bool = False


class LockService:
    def initial(self, pid):
        return Lease()

    def inputs(self, lease):
        return ["lets the lease expire"] if lease.is_held else []

    def step(self, lease, input):
        match input:
            case Deliver(client, "acquire"):
                token = lease.token + 1
                return DEFER if lease.is_held else Step(Lease(token, True), [Send(client, ("granted", token))])
            case "lets the lease expire" | Deliver(_, ("release", lease.token)):
                return Step(Lease(lease.token))
        return None


@dataclass(frozen=True)
class Counter:
    value: int = 0
    token: int = 0  # of the last request


class Storage:
    def __init__(self, wrong):
        self.wrong = wrong

    def initial(self, pid):
        return Counter()

    def inputs(self, counter):
        return []

    def step(self, counter, input):
        match input.message:
            case _, token, *_ if token < counter.token and not self.wrong:
                return Step(counter, [Send(input.sender, ("refused", token))])
            case "read", token:
                return Step(Counter(counter.value, token), [Send(input.sender, ("value", token, counter.value))])
            case "write", token, value:
                return Step(Counter(value, token), [Send(input.sender, ("written", token))])


class Worker:
    def initial(self, pid):
        return Step("waiting", [Send(LOCK, "acquire")])

    def inputs(self, state):
        return []

    def step(self, state, input):
        match input.message:
            case "granted", token:
                return Step("reading", [Send(STORAGE, ("read", token))])
            case "value", token, value:
                return Step("writing", [Send(STORAGE, ("write", token, value + 1))])
            case outcome, token:
                return Step(outcome, [Send(LOCK, ("release", token))])


def lease_lock(clients=2, wrong=False):
    return System([LockService(), Storage(wrong), *[Worker()] * clients], Network.UNORDERED, lossy=False)


SYSTEM = lease_lock()
WRONG = lease_lock(wrong=True)
PROPERTIES = [
    always("No update is lost", lambda states, _: states[STORAGE].value >= states.count("written"), over="cluster"),
    sometimes("A late client is refused", lambda state: state == "refused"),
    leads_to("Every client gets the lock", lambda state: state == "waiting", lambda state: state == "reading"),
]

if __name__ == "__main__":
    print(describe(check(WRONG if "--wrong" in sys.argv else SYSTEM, PROPERTIES)))
