"""The pytest fixture `torture_machine`, which runs a state machine of your own in a simulated cluster.

Every run of pytest imports this module, also where the extra `all` is missing. So it imports the simulation only when a
test needs it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import pytest

from raftserver.extra import MISSING_EXTRA, has_extra

if TYPE_CHECKING:
    from raftserver.torture.state_machine import MachineResult


@pytest.fixture(name="torture_machine", scope="session")
def torture_machine_fixture() -> Callable[..., MachineResult]:
    """Test a state machine under faults: `torture_machine(JobQueue, commands)`. A violation lets the test fail.

    The arguments are those of `raftserver.torture.state_machine.torture_machine`.
    """
    if not has_extra():
        pytest.fail(f"torture_machine {MISSING_EXTRA}", pytrace=False)

    def torture(*arguments: Any, **options: Any) -> MachineResult:
        __tracebackhide__ = True
        from raftproof.pytest_plugin import unreported_caveats
        from raftserver.torture.state_machine import torture_machine

        result = torture_machine(*arguments, **options)
        if not result.conclusion.is_positive:
            pytest.fail(str(result), pytrace=False)
        if result.caveats:
            unreported_caveats.append(str(result))
        return result

    return torture
