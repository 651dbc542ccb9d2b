"""Deadlock and liveness on a DUPLICATING network that loses messages.

The network is a *fair-loss link* (Cachin, Guerraoui and Rodrigues, "Introduction to Reliable and Secure Distributed
Programming", section 2.4.2): it may lose every copy of a message that is sent finitely often, but a message that is
sent again and again also arrives again and again, provided that its receiver stays able to take it.

The graph needs no edges for losses, because a lost message is one that is never delivered. It keeps the edges that
change no state, since they show which messages a loop sends and delivers. Losses are added only to a counterexample.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.engine.fair_cycles import Lasso, Requests
from raftproof.checking.engine.liveness import NEVER_TRUE, EventGraph
from raftproof.checking.engine.result import Counterexample, Event
from raftproof.model import Deliver, Envelope, Property

ADVICE = "Resend what may be lost, or set lossy=False to assume reliable delivery."

Departure = tuple[int, Event]
"""An edge of the graph, as the number of its source state and its event."""


class FairLossGraph(EventGraph):
    """The graph of a system on a lossy DUPLICATING network. The constructor builds it, and raises LimitError."""

    def violation(self, checked: Property) -> Counterexample | None:
        found = super().violation(checked)
        if found is None or found.explanation == NEVER_TRUE or not any(event.lost for event in found.events):
            return found
        return replace(found, explanation=f"{found.explanation}. {ADVICE}")

    def _build(self) -> None:
        self._states += self.semantics.initial_states()
        self.starts = range(len(self._states))
        numbers = {state: number for number, state in enumerate(self._states)}
        for source, state in enumerate(self._states):  # it grows during the loop
            self._edges.append([])
            edges = self.edges(source)
            for event, step, after, _ in self.semantics.successors(state):
                if step is None or after is None:
                    continue
                target = numbers.setdefault(after, len(self._states))
                if target == len(self._states):
                    self._states.append(after)
                if target == source and not isinstance(event.input, Deliver):
                    if not step.sends:
                        continue
                    self._repeats.add((source, event))
                edges.append((event, target))

    def _sent_by(self, source: int, event: Event) -> tuple[Envelope, ...]:
        return self._move(source, event).envelopes

    def _requests(self) -> Requests[Event]:
        return Requests(
            made_by=lambda source, event: [Event.delivery(sent) for sent in self._sent_by(source, event)],
            is_needed_by=lambda action: isinstance(action, Event) and isinstance(action.input, Deliver),
        )

    def _is_stuck(self, start: int) -> bool:
        """Return whether the state can never change once all messages in flight are lost."""
        targets = dict(self.edges(start))
        return all(targets[event] == start for event in self._events_without_old_messages(start))

    def _events_without_old_messages(self, state: int) -> list[Event]:
        """Return the inputs of a state, and the deliveries of all messages that they cause to be sent again."""
        targets = dict(self.edges(state))
        events = [event for event in targets if not isinstance(event.input, Deliver)]
        for event in events:  # it grows during the loop
            if targets[event] != state:
                break
            deliveries = dict.fromkeys(map(Event.delivery, self._sent_by(state, event)))
            events += [delivery for delivery in deliveries if delivery in targets and delivery not in events]
        return events

    # Counterexamples

    def _replay(self, name: str, start: int, path: Sequence[Event]) -> Counterexample:
        """Return the path to a deadlock as a counterexample."""
        stem, end = self._walk(start, path)
        loop = [(end, event) for event in self._events_without_old_messages(end)]
        return counterexample(self.semantics, name, self._with_losses(stem, end, loop), self._states[start])

    def _replay_lasso(self, name: str, lasso: Lasso[Event]) -> Counterexample:
        stem, entry = self._walk(lasso.start, lasso.stem)
        loop, _ = self._walk(entry, lasso.loop)
        shown = self._with_losses(stem, entry, loop)
        found = counterexample(self.semantics, name, [*shown, *lasso.loop], self._states[lasso.start])
        return replace(found, loop_start=len(shown))

    def _walk(self, state: int, path: Sequence[Event]) -> tuple[list[Departure], int]:
        """Return the edges of a path from a state, and the state in which the path ends."""
        departures = []
        for event in path:
            departures.append((state, event))
            state = dict(self.edges(state))[event]
        return departures, state

    def _with_losses(self, stem: Sequence[Departure], entry: int, loop: Sequence[Departure]) -> list[Event]:
        """Return the events of a stem, with the fate of each message that would otherwise stay in flight forever.

        A message that has no effect at the end is delivered there, so that only the losses that matter are shown.
        """
        neglected = self._neglected(entry, loop)
        harmless = [
            event
            for event, target in self.edges(entry)
            if event.envelope in neglected and target == entry and not self._sent_by(entry, event)
        ]
        lost = neglected - {event.envelope for event in harmless}
        sent_by_position = [self.semantics.initial_messages, *(self._sent_by(*departure) for departure in stem)]
        last_arrival = {event.envelope: position for position, (_, event) in enumerate(stem, 1)}
        shown: list[Event] = []
        undelivered: set[Envelope] = set()
        for position, sent in enumerate(sent_by_position):
            shown += [stem[position - 1][1]] if position else []
            copies = [envelope for envelope in dict.fromkeys(sent) if last_arrival.get(envelope, 0) <= position]
            undelivered.update(copies)
            shown += [Event.delivery(envelope, lost=True) for envelope in copies if envelope in lost]
        return shown + [event for event in harmless if event.envelope in undelivered]

    def _neglected(self, entry: int, loop: Collection[Departure]) -> set[Envelope]:
        """Return the messages that stay deliverable throughout a loop, which neither sends nor delivers them."""
        states = {entry, *(source for source, _ in loop)}
        deliverable = [{event.envelope for event, _ in self.edges(state) if event.envelope} for state in states]
        delivered = {event.envelope for _, event in loop}
        sent = {envelope for departure in loop for envelope in self._sent_by(*departure)}
        return set.intersection(*deliverable) - delivered - sent
