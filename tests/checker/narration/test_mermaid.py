"""The text of a model stays text in a Mermaid diagram."""

import re

import pytest
from msgspec.structs import replace

from raftproof import always, check, shared_variables
from raftproof.checking.report.counterexample_text import mermaid
from raftproof.checking.report.result_narration import narration_of

TEXTS = {
    '%%{init: {"theme": "dark"}}%%': '#37;#37;{init: {"theme": "dark"}}#37;#37;',
    "a<br>b &lt; #35;": "a#60;br>b #38;lt#59; #35;35#59;",
    "$$x^2$$": "#36;#36;x^2#36;#36;",
    "nowrap: style:#f": "nowrap#58; style#58;#35;f",
    r"a\nb": "a#92;nb",
    "end": "end",
    "a->>b, c": "a->>b, c",
}


@pytest.mark.parametrize(("text", "escaped"), TEXTS.items())
def test_names_of_properties_steps_and_processes(text: str, escaped: str) -> None:
    system = shared_variables(0, {"count": lambda number: 1})
    properties = [always(text, lambda number: number == 0)]
    result = check(system, properties)
    found = result.counterexample
    narration = narration_of(result, found)
    narration = replace(narration, lanes=(text, text), steps=[replace(narration.steps[0], text=text, notes=())])
    assert re.split(r"\n *", mermaid(found, narration)) == [
        "sequenceDiagram",
        f"participant lane0 as {escaped}",
        f"participant lane1 as {escaped}",
        f"Note over lane0: 1. {escaped}",
        f"Note over lane0: {escaped} is violated",
        "",
    ]
