"""The JSON Schemas that come with the package are those of the records that are read and written."""

import json
from inspect import cleandoc
from typing import Any

import msgspec
import pytest

from raftproof.judging.history.formats.json_lines import JsonEvent, JsonHeader
from raftproof.model import Network
from raftproof.oracle.trace_format import FORMAT, TraceHeader, TraceStep
from tests.conftest import ROOT

PACKAGE = ROOT / "checker/raftproof"

SCHEMAS: dict[str, tuple[str, tuple[type, ...]]] = {
    "judging/trace/trace.schema.json": (
        f"A line of a trace in the format {FORMAT}: the first is a TraceHeader, the others are TraceSteps",
        (TraceHeader, TraceStep),
    ),
    "judging/history/formats/history.schema.json": (
        "A line of a history, as raftproof judge history --format json reads it",
        (JsonHeader, JsonEvent),
    ),
}


NETWORK_DESCRIPTION = (
    'Messages may be lost, duplicated and reordered ("duplicating"), lost and reordered ("unordered"), or only lost '
    '("fifo").'
)


def with_texts(schema: Any) -> Any:
    """Return a schema in which commands are texts, not base64."""
    match schema:
        case dict():
            return {name: with_texts(field) for name, field in schema.items() if name != "contentEncoding"}
        case list() | tuple():
            return [with_texts(field) for field in schema]
    return schema


def line_schema(title: str, kinds: tuple[type, ...]) -> dict[str, Any]:
    """Return the JSON Schema of a line with a value of one of these types."""
    references, definitions = msgspec.json.schema_components(kinds, ref_template="#/$defs/{name}")
    for definition in definitions.values():
        if "description" in definition:  # a docstring; versions of msgspec differ in its indentation
            definition["description"] = cleandoc(definition["description"])
    if "Network" in definitions:
        definitions["Network"] |= {"description": NETWORK_DESCRIPTION, "enum": [*Network]}
    schema = "https://json-schema.org/draft/2020-12/schema"
    return {"$schema": schema, "title": title, "anyOf": list(references), "$defs": with_texts(definitions)}


@pytest.mark.parametrize("file", SCHEMAS)
def test_the_schema_is_that_of_the_records(file: str, request: pytest.FixtureRequest) -> None:
    written = json.dumps(line_schema(*SCHEMAS[file]), indent=2) + "\n"
    if request.config.getoption("--rewrite"):
        (PACKAGE / file).write_text(written, encoding="utf-8")
    assert (PACKAGE / file).read_text(encoding="utf-8") == written
