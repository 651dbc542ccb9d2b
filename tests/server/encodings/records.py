"""Describe record types and encode examples of them. Both derive from the types, so no new field can be forgotten."""

from collections.abc import Iterator
from types import ModuleType
from typing import Any
from zlib import crc32

import msgspec
from msgspec import inspect as schema

from raftserver.common.codec import ENCODER

RECORDED_NAMES = {"Incarnations": "Epochs"}
"""The names under which renamed classes were recorded. They are not part of the encodings."""


def records_in(*modules: ModuleType) -> Iterator[type]:
    """Yield the record types that the modules define."""
    for module in modules:
        for value in vars(module).values():
            if isinstance(value, type) and issubclass(value, msgspec.Struct) and value.__module__ == module.__name__:
                yield value


def encode_records(*roots: Any) -> dict[str, str]:
    """Return the layout and the MessagePack examples of the given types, and of all records that they contain."""
    records: dict[type, schema.StructType] = {}
    for root in roots:
        collect_records(schema.type_info(root), records)
    encodings = {}
    for kind, record in records.items():
        fields = ", ".join(map(describe_field, record.fields))
        others = "refused" if record.forbid_unknown_fields else "ignored"
        required = {
            field.name: make_example(field.type, field.encode_name) for field in record.fields if field.required
        }
        name = RECORDED_NAMES.get(kind.__name__, kind.__name__)
        encodings[f"{name} layout"] = f"({fields}); other fields are {others}"
        encodings[f"{name} with all fields"] = show(ENCODER.encode(make_example(record, "")))
        encodings[f"{name} with defaults"] = show(ENCODER.encode(kind(**required)))
    return encodings


def show(encoded: bytes) -> str:
    """Return bytes as a string in which their text stays readable. `parse` is the inverse."""
    return encoded.decode("latin-1").encode("unicode_escape").decode()


def parse(shown: str) -> bytes:
    return shown.encode().decode("unicode_escape").encode("latin-1")


def parts_of(kind: schema.Type) -> tuple[schema.Type, ...]:
    match kind:
        case schema.StructType() | schema.NamedTupleType():
            return tuple(field.type for field in kind.fields)
        case schema.UnionType():
            return kind.types
        case schema.TupleType():
            return kind.item_types
        case schema.DictType():
            return kind.key_type, kind.value_type
        case schema.CollectionType():
            return (kind.item_type,)
    return ()


def collect_records(kind: schema.Type, records: dict[type, schema.StructType]) -> None:
    if isinstance(kind, schema.StructType):
        if kind.cls in records:
            return
        records[kind.cls] = kind
    for part in parts_of(kind):
        collect_records(part, records)


def describe_field(field: schema.Field) -> str:
    """Describe a field with its default, which decides how a record without that field is read."""
    default = "" if field.default is msgspec.NODEFAULT else f" = {msgspec.json.encode(field.default).decode()}"
    return f"{field.encode_name}: {describe_type(field.type)}{default}"


def describe_type(kind: schema.Type) -> str:
    match kind:
        case schema.StructType():
            return kind.cls.__name__
        case schema.NamedTupleType():
            return f"({', '.join(map(describe_field, kind.fields))})"
        case schema.EnumType():
            return " | ".join(f"{member.name}={member.value}" for member in kind.cls)
        case schema.UnionType():
            return " | ".join(sorted(map(describe_type, kind.types)))
    name = type(kind).__name__.removesuffix("Type")
    parts = ", ".join(map(describe_type, parts_of(kind)))
    return f"{name}[{parts}]" if parts else name


def make_example(kind: schema.Type, name: str) -> Any:
    """Return a value for the field with this name. Fields get different values, so that their order matters."""
    match kind:
        case schema.StructType() | schema.NamedTupleType():
            return kind.cls(**{field.name: make_example(field.type, field.encode_name) for field in kind.fields})
        case schema.UnionType():
            choices = [choice for choice in kind.types if not isinstance(choice, schema.NoneType)]
            return make_example(min(choices, key=describe_type), name)
        case schema.EnumType():
            return list(kind.cls)[-1]
        case schema.DictType():
            return {make_example(kind.key_type, name): make_example(kind.value_type, name)}
        case schema.TupleType() | schema.CollectionType():
            return tuple(make_example(part, name) for part in parts_of(kind))
    number = crc32(name.encode()) % 1000
    scalars = {
        schema.IntType: number,
        schema.AnyType: number,
        schema.FloatType: number / 2,
        schema.BoolType: True,
        schema.StrType: str(number),
        schema.BytesType: name.encode(),
    }
    return scalars[type(kind)]
