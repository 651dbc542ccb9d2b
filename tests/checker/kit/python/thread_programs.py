"""Small programs whose results do not depend on the order of their threads, at least one for each primitive."""

import queue
import sched
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed, wait
from dataclasses import dataclass, field
from threading import Lock, Thread
from time import sleep

BRIEF_S = 0.002


def together(*functions):
    threads = [Thread(target=function) for function in functions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def error_of(function, *arguments, **keywords):
    try:
        return function(*arguments, **keywords)
    except Exception as error:
        return type(error)


def life_of_a_thread():
    go, seen = threading.Event(), []

    class Worker(Thread):
        def run(self):
            go.wait()
            seen.extend([threading.current_thread().name, threading.get_ident() == self.ident, error_of(self.join)])

    worker = Worker(name="worker")
    seen += [worker.is_alive(), error_of(worker.join), worker.start(), error_of(worker.start), worker.join(BRIEF_S)]
    seen += [worker.is_alive(), worker in threading.enumerate()]
    go.set()
    return seen, worker.join(), worker.is_alive()


def timers():
    fired = []
    kept, cancelled = threading.Timer(BRIEF_S, fired.append, ["kept"]), threading.Timer(1000, fired.append, ["other"])
    return kept.start(), cancelled.start(), cancelled.cancel(), kept.join(), cancelled.join(), fired


@dataclass
class Counter:
    lock: object = field(default_factory=Lock)
    value: int = 0

    def add(self, pause=sleep):
        with self.lock:
            value = self.value
            pause(BRIEF_S)
            self.value = value + 1


def mutual_exclusion():
    counters = [Counter(), Counter(threading.RLock()), Counter(threading.Semaphore()), Counter(threading.Condition())]
    together(*(counter.add for counter in counters * 3))
    return [counter.value for counter in counters]


def lock_as_a_signal():
    lock = Lock()
    seen = [error_of(lock.release), lock.acquire(), lock.acquire(False), lock.acquire(timeout=BRIEF_S), lock.locked()]
    threading.Timer(BRIEF_S, lock.release).start()
    return seen, lock.acquire()


def reentrant_lock():
    lock, seen = threading.RLock(), []
    with lock, lock:
        together(lambda: seen.extend([lock.acquire(timeout=BRIEF_S), error_of(lock.release)]))
    together(lambda: seen.append(lock.acquire(False)))
    return seen


def conditions_and_events():
    changed, done, turns = threading.Condition(), threading.Event(), []

    def take(turn):
        with changed:
            changed.wait_for(lambda: len(turns) == turn)
            turns.append(turn)
            changed.notify_all()

    together(*(lambda turn=turn: take(turn) for turn in (2, 0, 1)))
    with changed:
        return turns, changed.wait_for(bool, BRIEF_S), done.wait(BRIEF_S), together(done.wait, done.set), done.wait()


def barriers_and_locals():
    barrier, local, seen = threading.Barrier(3), threading.local(), []

    def meet():
        local.place = barrier.wait()
        barrier.wait()
        seen.append(local.place)

    together(meet, meet, meet)
    return sorted(seen), hasattr(local, "place"), error_of(barrier.wait, BRIEF_S)


def queues():
    narrow, simple, ordered = queue.Queue(1), queue.SimpleQueue(), queue.PriorityQueue()
    together(
        lambda: [ordered.put(simple.get()) for _ in range(3)],
        lambda: [(simple.put(narrow.get()), narrow.task_done()) for _ in range(3)],
        lambda: ([narrow.put(item) for item in (3, 1, 2)], narrow.join()),
    )
    narrow.put(0)
    failures = error_of(narrow.put, 0, timeout=BRIEF_S), error_of(simple.get, timeout=BRIEF_S)
    return [ordered.get() for _ in range(3)], failures


def pools():
    go, seen = threading.Event(), []
    with ThreadPoolExecutor(1, initializer=seen.append, initargs=["initialized"]) as pool:
        first, second, third = pool.submit(go.wait), pool.submit(int, "x"), pool.submit(int)
        early = error_of(second.result, BRIEF_S), third.cancel(), len(wait([first], BRIEF_S).done)
        go.set()
        second.exception()
        later = list(pool.map(abs, [-1, -2])), sorted(job.result() for job in as_completed([first, pool.submit(int)]))
        last = pool.submit(sleep, BRIEF_S)
    return seen, early, later, error_of(second.result), last.done(), error_of(pool.submit, int)


def clocks():
    before = time.monotonic()
    time.sleep(0.05)
    return time.monotonic() - before > 0.03, error_of(sleep, -1)


def scheduler():
    events, seen, before = sched.scheduler(), [], time.monotonic()
    events.enter(0.05, 1, seen.append, ["late"])
    events.enter(0, 1, seen.append, ["early"])
    events.run()
    return seen, time.monotonic() - before > 0.03


PROGRAMS = (
    life_of_a_thread, timers, mutual_exclusion, lock_as_a_signal, reentrant_lock, conditions_and_events,
    barriers_and_locals, queues, pools, clocks, scheduler,
)  # fmt: skip
