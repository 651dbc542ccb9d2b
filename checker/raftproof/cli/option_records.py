"""Derive a command line from a record, so that each option is written only once.

Typer reads options from a function's parameters. A command with many options would have to pass them on one by one, so
it takes a single `OptionsRecord` instead, and `expand_record` presents that record's fields to typer as parameters.
"""

from collections.abc import Callable, Collection, Mapping
from copy import copy
from dataclasses import dataclass, fields
from inspect import Parameter, Signature, signature
from typing import Any, ClassVar

import typer
from typer.models import ParameterInfo

from raftproof.common.errors import UsageError


@dataclass(frozen=True)
class OptionsRecord:
    """The base of the records that hold a command's options.

    A field declares an option as in `seed: int = GROUP.option("N", "The random seed.", default=0)`. The help lists the
    options in the order of the fields. A field with an ordinary default is not an option, and always has that value.
    """

    DEFAULTS: ClassVar[Mapping[str, Any]] = {}
    """The defaults that a subclass overrides for inherited options, by field name."""

    context: typer.Context

    @classmethod
    def declarations(cls) -> dict[str, ParameterInfo]:
        """Return typer's description of each option and argument, by the name of its field."""
        return {field.name: field.default for field in fields(cls) if isinstance(field.default, ParameterInfo)}

    @property
    def given(self) -> list[str]:
        """The fields that the user has set on the command line, even if only to their default values."""
        sources = {name: self.context.get_parameter_source(name) for name in self.declarations()}
        return [name for name, source in sources.items() if source and source.name == "COMMANDLINE"]

    def to_dict(self) -> dict[str, Any]:
        return {name: value for name in self.declarations() if (value := getattr(self, name)) is not None}

    def keywords_for(self, function: Callable[..., object], **overrides: Any) -> dict[str, Any]:
        """Return the option values to pass to a function: those named like one of its keyword-only parameters.

        An option that is None is omitted if the function has a default for it.
        """
        keywords = {}
        for name, parameter in signature(function).parameters.items():
            if parameter.kind is Parameter.KEYWORD_ONLY and name in self.declarations():
                value = getattr(self, name)
                if value is not None or parameter.default is Parameter.empty:
                    keywords[name] = value
        return keywords | overrides

    def arguments_for(self, *names: str) -> list[str]:
        """Return the words that set the named options again, for a command that a report suggests.

        An option that has its default value needs no word.
        """
        parameters = {parameter.name: parameter for parameter in self.context.command.params}
        words = []
        for name in names:
            value = getattr(self, name)
            if name not in parameters or value == parameters[name].default:
                continue
            parameter = parameters[name]
            if isinstance(value, bool):
                words.append((parameter.opts if value else parameter.secondary_opts)[0])
            else:
                for item in value if isinstance(value, list | tuple) else [value]:
                    words += [parameter.opts[0], str(item)]
        return words

    def refuse(self, names: Collection[str], other: str) -> None:
        """Raise UsageError if the user has set one of the named fields, which cannot be combined with `other`."""
        for parameter in self.context.command.params:
            if parameter.name in names and parameter.name in self.given:
                raise UsageError(f"{parameter.opts[0]} cannot be combined with {other}")


def expand_record(command: Callable[..., int]) -> Callable[..., int]:
    """Wrap a command that takes an `OptionsRecord` in a function for Typer, which has one parameter per option."""
    record: type[OptionsRecord] | None = command.__annotations__.get("options")
    if record is None:
        return command
    types = {field.name: field.type for field in fields(record)}
    parameters = [Parameter("context", Parameter.KEYWORD_ONLY, annotation=typer.Context)]
    for name, shared in record.declarations().items():
        declaration = copy(shared)
        declaration.default = record.DEFAULTS.get(name, shared.default)
        parameters.append(Parameter(name, Parameter.KEYWORD_ONLY, default=declaration, annotation=types[name]))

    def run(**values: Any) -> int:
        return command(record(**values))

    run.__doc__ = command.__doc__
    run.__signature__ = Signature(parameters)  # type: ignore[attr-defined]
    return run
