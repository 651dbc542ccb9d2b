"""`raftproof spec`: print the specification of Raft, or export it for TLC."""

from pathlib import Path

from raftproof.cli import options as o
from raftproof.cli.exit_codes import SUCCESS
from raftproof.cli.output import write_or_print
from raftproof.common.errors import known_name
from raftproof.common.report.markdown_text import reflow_markdown
from raftproof.proving.export import specification_text, tla_config, tla_module

FORMATS = ("text", "markdown", "tla", "tla-config")


def spec(
    format: str = o.OUTPUT.option(
        "FORMAT",
        "The output format: text, markdown, tla (a TLA+ module), or tla-config (a small model for TLC).",
        default="text",
    ),
    output: Path | None = o.OUTPUT.option(
        "FILE", "Write to this file instead of stdout. A TLA+ module is named after its file."
    ),
) -> int:
    """Print the specification of Raft, as text or TLA+.

    The specification defines the state, the actions, the safety properties and the invariants, for any number of
    servers, terms and log entries. The checker and the proofs use the same specification. To check the TLA+ module with
    TLC, you also need the configuration file from --format tla-config.

    Examples:
      raftproof spec | less
      raftproof spec --format tla --output Raft.tla
      raftproof spec --format tla-config --output Raft.cfg
      java -cp tla2tools.jar tlc2.TLC -config Raft.cfg Raft.tla
    """
    module_name = output.stem if output else "Raft"
    match known_name("format", format, FORMATS):
        case "tla":
            text = tla_module(name=module_name)
        case "tla-config":
            text = tla_config(name=module_name)
        case "text" if output is None:
            text = reflow_markdown(specification_text())
        case _:
            text = specification_text()
    write_or_print(text, output)
    return SUCCESS
