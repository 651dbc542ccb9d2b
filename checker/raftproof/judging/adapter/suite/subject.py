"""Execute a batch with an adapter, in this process or in a worker."""

from collections.abc import Callable
from functools import cache, partial

from raftproof.common.worker_process import BEFORE_WORKER_EXITS
from raftproof.judging.adapter.child_process import AdapterProcess
from raftproof.judging.adapter.coverage.recording import CoverageRecording
from raftproof.judging.adapter.protocol import Adapter, UnsupportedSetupError
from raftproof.judging.adapter.replay import END_OF_RUN
from raftproof.judging.adapter.suite.batches import Batch, BatchResult
from raftproof.judging.adapter.suite.run_collector import RunCollector
from raftproof.judging.adapter.suite.totals import Totals
from raftproof.judging.adapter.wrappers import WrappedAdapter
from raftproof.judging.campaign.interfaces import InterruptedBatch, Subject
from raftproof.judging.campaign.limits import OUT_OF_TIME, OutOfTimeError
from raftproof.judging.monitors.contract import Contract
from raftproof.oracle.errors import NoResponseError


class AdapterSubject(Subject[Batch, BatchResult]):
    """An adapter as the subject of a campaign. Each worker starts its own copy of an adapter that is a command."""

    def __init__(self, adapter: Adapter, contract: Contract) -> None:
        self._adapter = adapter
        self._contract = contract
        if isinstance(adapter, AdapterProcess):
            self.in_worker = partial(execute_in_worker, adapter.name, adapter.timeout, adapter.recording, contract)

    def execute(self, batch: Batch, while_busy: Callable[[], None] | None = None) -> BatchResult:
        runs = RunCollector(WrappedAdapter(self._adapter, self._contract), batch, while_busy)
        try:
            batch.run(runs)
        except UnsupportedSetupError as error:
            runs.totals.skip_reason = error.reason
        except END_OF_RUN as error:
            runs.totals.error = str(error)
            runs.totals.is_silent = isinstance(error, NoResponseError)
        except OutOfTimeError:
            runs.totals.open_conditions["time"] = OUT_OF_TIME
        except KeyboardInterrupt:
            raise InterruptedBatch(runs.result) from None
        finally:
            runs.describe_failures()
        return runs.result

    def lost(self, batch: Batch) -> BatchResult:
        return BatchResult(batch.name, batch.method, Totals(error="its worker process died"))


@cache
def adapter_of_worker(command: str, timeout: float, recording: CoverageRecording | None) -> AdapterProcess:
    """Return this worker's adapter process, starting it on the first call. It is stopped when the worker exits."""
    adapter = AdapterProcess(command, timeout, recording)
    BEFORE_WORKER_EXITS.append(adapter.release)
    return adapter


def execute_in_worker(
    command: str, timeout: float, recording: CoverageRecording | None, contract: Contract, batch: Batch
) -> BatchResult:
    return AdapterSubject(adapter_of_worker(command, timeout, recording), contract).execute(batch)
