from tests.checker.cli.conftest import without_progress as without_progress
from tests.checker.cli.conftest import write_module as write_module
