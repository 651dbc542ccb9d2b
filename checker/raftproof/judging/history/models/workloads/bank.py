"""The model of a bank.

Jepsen's histories do not record the initial balances, so until the first read, the state stores only bounds on each
balance.
"""

from collections import Counter as Multiset
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from raftproof.judging.history.events import UNKNOWN, ClientCall, ClientHistory, Operation
from raftproof.judging.history.failure_reasons import Refusal
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import INVARIANTS, Model, State, StepCounter, require
from raftproof.judging.history.models.workloads.base import Workload, answered, in_order_of_events
from raftproof.judging.history.values import MappingItems, name_of


class BankState(NamedTuple):
    """The state of a bank: `amounts` pairs each account with its balance, omitting zero balances.

    The initial balances may be unknown, so until the first read, the state holds only bounds. A successful transfer of
    5 shows that the payer had at least 5, and a refused one that the payer had less. During that time, `amounts` holds
    the lower bounds and `most` the upper bounds.
    """

    amounts: frozenset[tuple[str, int]]
    is_known: bool
    most: frozenset[tuple[str, int]] = frozenset()

    def allows(self, accounts: Mapping[str, int]) -> bool:
        """Return whether a read may return these balances."""
        if self.is_known:
            return self.amounts == nonzero(accounts)
        has_enough = all(accounts.get(account, 0) >= least for account, least in self.amounts)
        return has_enough and all(accounts.get(account, 0) <= most for account, most in self.most)


class Transfer(NamedTuple):
    """A transfer of an amount that is not negative."""

    payer: str
    payee: str
    amount: int


class Bank(Workload):
    """Accounts with `transfer` {:from :to :amount} and `read`, which returns all balances."""

    name = "bank"
    functions = frozenset({"transfer", "read"})
    allows_overdraft = False

    def initial(self) -> State:
        return BankState(nonzero(balances(self.first or ())), is_known=self.first is not None)

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        if operation.function == "read":
            if result is UNKNOWN:
                return state  # type: ignore[no-any-return]
            return BankState(nonzero(balances(result)), is_known=True) if state.allows(balances(result)) else None
        payer, payee, amount = transfer_of(operation)
        accounts = Multiset(dict(state.amounts))
        most = dict(state.most)
        if result is Refusal.INSUFFICIENT_FUNDS:
            most[payer] = min(most.get(payer, amount), amount - 1)
        else:
            for account, change in ((payer, -amount), (payee, amount)):
                accounts[account] += change
                if account in most:
                    most[account] += change
        if not state.is_known:
            # These are lower bounds. A negative one says nothing: no balance was negative after the transfer.
            accounts = Multiset() if self.allows_overdraft else +accounts
        is_overdrawn = min(accounts.values(), default=0) < 0 and not self.allows_overdraft
        if is_overdrawn or any(accounts[account] > limit for account, limit in most.items()):
            return None
        return BankState(nonzero(accounts), state.is_known, frozenset(() if state.is_known else most.items()))

    def refusals(self) -> Mapping[tuple[str, Refusal], Hashable]:
        return {} if self.allows_overdraft else {("transfer", Refusal.INSUFFICIENT_FUNDS): Refusal.INSUFFICIENT_FUNDS}

    def is_read(self, operation: Operation, result: Any) -> bool:
        # Without initial balances, the first read changes the state: it makes them known.
        return operation.function == "read" and (self.first is not None or result is UNKNOWN)

    def observable(self, state: State) -> Hashable:
        return state

    def check(self, operation: Operation, result: Any) -> None:
        if operation.function == "read":
            require(isinstance(result, MappingItems | tuple), "a map or a list of balances", result)
            is_unique = not isinstance(result, MappingItems) or len(balances(result)) == len(result.pairs)
            require(is_unique, "one balance for each account", result)
        else:
            fields = balances(operation.value) if isinstance(operation.value, MappingItems) else {}
            is_valid = {"from", "to"} <= fields.keys() and type(fields.get("amount")) is int
            require(is_valid, "a transfer such as {:from 0, :to 1, :amount 5}", operation.value)
            is_valid = result is None or result is True or result is Refusal.INSUFFICIENT_FUNDS
            require(is_valid, "no result (a refused transfer has the type fail)", result)

    def with_initial_value(self, value: Any) -> Model:
        model = super().with_initial_value(value)
        require(all(type(amount) is int for amount in balances(value).values()), "whole numbers", value)
        return model

    def show(self, state: Any) -> str:
        if state.is_known:
            return amounts_text(state.amounts)
        bounds = {"at least": state.amounts, "at most": state.most}
        limits = " and ".join(f"{name} {amounts_text(amounts)}" for name, amounts in bounds.items() if amounts)
        return f"any balances of {limits}" if limits else "any balances"

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        """Yield an anomaly for each read with a wrong total, an invalid balance, or money in an unknown account."""
        reads = answered(calls, "read")
        transfers = [transfer_of(call.operation) for call in calls if call.operation.function == "transfer"]
        named = {transfer.payer for transfer in transfers} | {transfer.payee for transfer in transfers}
        done = [call for call in answered(calls, "transfer") if call.result is not Refusal.INSUFFICIENT_FUNDS]
        largest = max(done, key=lambda call: moved_amount(call.operation), default=None)
        for read in reads:
            amounts = balances(read.result).values()
            if any(type(amount) is not int for amount in amounts):
                yield Anomaly("nil-balance", "a balance is not a whole number", (read,))
            first = balances(reads[0].result if self.first is None else self.first)
            total = sum(first.values())
            causes = (reads[0], read) if self.first is None else (read,)
            if sum(amounts) != total:
                yield Anomaly("wrong-total", f"the total is {sum(amounts)} instead of {total}", causes)
            if min(amounts, default=0) < 0 and not self.allows_overdraft:
                advice = "; the model overdraft-bank allows that" if self._explains_debts(calls) else ""
                yield Anomaly("negative-value", f"a balance is negative{advice}", (read,))
            for account, _ in sorted(nonzero(balances(read.result))):
                if account not in first and account not in named:
                    yield Anomaly("unexpected-key", f"no transfer explains the account {account}", causes)
            if largest and total < moved_amount(largest.operation) and not self.allows_overdraft:
                yield Anomaly("wrong-total", f"the total {total} is less than a successful transfer", (largest, read))

    def _explains_debts(self, calls: Sequence[ClientCall]) -> bool:
        """Return whether the transfers that had begun can have overdrawn the accounts as far as the reads show."""
        lowest = Multiset(balances(self.first or ()))
        for position, call in in_order_of_events(calls):
            if call.operation.function == "transfer":
                if position == call.invoked and call.result is not Refusal.INSUFFICIENT_FUNDS:
                    lowest[transfer_of(call.operation).payer] -= moved_amount(call.operation)
            elif position == call.completed:
                for account, amount in balances(call.result).items():
                    if type(amount) is not int or amount < min(0, lowest[account]):
                        return False
        return True

    def lacks_evidence(self, history: ClientHistory, consistency: str) -> str:
        has_transfers = any(call.operation.function == "transfer" for call in history.calls)
        is_total_compared = self.first is not None or len(answered(history.calls, "read")) != 1
        if consistency == INVARIANTS and has_transfers and not is_total_compared:
            return "there is only one read, so its total cannot be checked: give --initial"
        return super().lacks_evidence(history, consistency)


class OverdraftBank(Bank):
    """A bank whose balances may be negative: Jepsen's :negative-balances?."""

    name = "overdraft-bank"
    allows_overdraft = True


def account_name(account: Any) -> str:
    """Normalize an account's identifier to a string, because JSON turns the keys of maps into strings."""
    return name_of(account) or str(account)


def balances(value: Any) -> dict[str, Any]:
    return {
        account_name(key): item for key, item in (value.pairs if isinstance(value, MappingItems) else enumerate(value))
    }


def amounts_text(amounts: Iterable[tuple[str, int]]) -> str:
    return "{" + ", ".join(f"{account} {amount}" for account, amount in sorted(amounts)) + "}"


def nonzero(accounts: Mapping[str, int]) -> frozenset[tuple[str, int]]:
    return frozenset((account, amount) for account, amount in accounts.items() if amount)


def moved_amount(operation: Operation) -> int:
    transfer = transfer_of(operation)
    return 0 if transfer.payer == transfer.payee else transfer.amount


def transfer_of(operation: Operation) -> Transfer:
    fields = balances(operation.value)
    source = account_name(fields["from"])
    target = account_name(fields["to"])
    amount = fields["amount"]
    return Transfer(source, target, amount) if amount >= 0 else Transfer(target, source, -amount)
