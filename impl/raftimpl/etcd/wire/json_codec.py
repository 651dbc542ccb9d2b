"""Messages as JSON, compatible with etcd's gateway.

Protobuf's `json_format` writes them. It cannot read them: it accepts requests that etcd rejects, such as 1e3 as an
integer, and its errors have other texts. Field names may be in snake case or camel case; unknown fields are ignored.
"""

import json
import re
import string
from base64 import b64decode
from collections.abc import Callable, Iterator
from typing import Any, TypeVar, cast

from google.protobuf.descriptor import EnumDescriptor, FieldDescriptor
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from raftimpl.etcd.service import nested_too_deep

AnyMessage = TypeVar("AnyMessage", bound=Message)


class NotAMessageError(ValueError):
    """Invalid JSON, or JSON that does not fit the message. The text is the error message of Go."""


class Fraction(str):
    """A number with a fraction, an exponent or too many digits, as text. No field accepts one."""


def to_json(message: Message) -> str:
    return written(MessageToDict(message, preserving_proto_field_name=True))


PIECE_ELEMENTS = 20
"""List elements to write in one piece, which takes about 0.1 ms."""


def pieces(message: Message) -> Iterator[str]:
    """Yield a message as one line of JSON, in pieces. Only lists of messages are divided."""
    separator = "{"
    for field, value in message.ListFields():
        yield separator
        separator = ","
        if field.is_repeated and field.message_type is not None:
            yield f'"{field.name}":'
            for start in range(0, len(value), PIECE_ELEMENTS):
                yield ("," if start else "[") + ",".join(map(to_json, value[start : start + PIECE_ELEMENTS]))
            yield "]"
        else:
            yield to_json(type(message)(**{field.name: value}))[1:-1]
    yield "{}" if separator == "{" else "}"


ESCAPED = str.maketrans({character: f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"})


def written(value: object) -> str:
    """Return a value as JSON like Go: in UTF-8, with unsafe HTML characters escaped."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).translate(ESCAPED)


def from_json(kind: type[AnyMessage], text: str) -> AnyMessage:
    """Return the first message in a text, or an empty message if the text is empty. Raises like `all_from_json`."""
    return next(all_from_json(kind, text), kind())


def all_from_json(kind: type[AnyMessage], text: str) -> Iterator[AnyMessage]:
    """Yield the messages before the first invalid one. Raises NotAMessageError if it is the first."""
    position = first = after_space(text, 0)
    while position < len(text):
        message = kind()
        try:
            value, end = parse(DECODER.raw_decode, text, position)
            fill(message, value)
        except NotAMessageError:
            if position == first:
                raise
            return
        yield message
        position = after_space(text, end)


def parse(decode: Callable[..., Any], *arguments: str | int, at_end: str = "unexpected EOF") -> Any:
    """Call a method of the JSON decoder. Raises NotAMessageError, with the text `at_end` if the JSON is incomplete."""
    try:
        return decode(*arguments)
    except json.JSONDecodeError as error:
        raise NotAMessageError(syntax_error(error) or at_end) from None
    except RecursionError:
        raise NotAMessageError("exceeded max depth") from None


def no_number(text: str) -> object:
    """Reject NaN and Infinity, which Python's decoder accepts."""
    raise NotAMessageError(f"invalid character {quoted(text.lstrip('-')[0])} looking for beginning of value")


MAX_DIGITS = 20
"""Maximum length of a 64-bit number, including its sign."""


def integer(text: str) -> int | Fraction:
    """Return the integer, or a Fraction if it is too long for any field (and for `int`)."""
    return int(text) if len(text) <= MAX_DIGITS else Fraction(text)


DECODER = json.JSONDecoder(parse_int=integer, parse_float=Fraction, parse_constant=no_number)


def after_space(text: str, position: int) -> int:
    return re.compile(r"[ \t\r\n]*").match(text, position).end()  # type: ignore[union-attr]  # it always matches


EXPECTED = {
    "Expecting property name enclosed in double quotes": "looking for beginning of object key string",
    "Illegal trailing comma before end of object": "looking for beginning of object key string",
    "Expecting ':' delimiter": "after object key",
    "Invalid control character at": "in string literal",
}

MAX_EXPLAINED_CHARACTERS = 10_000
"""Errors after this position get a shorter text: finding their context takes too long."""

LITERALS = {literal[0]: literal for literal in ("null", "true", "false")}


def syntax_error(error: json.JSONDecodeError) -> str:
    """Return Go's text for an error; an empty one if the JSON is incomplete."""
    text, position = error.doc, error.pos
    if literal := LITERALS.get(text[position : position + 1]):
        for wanted, found in zip(literal, text[position:], strict=False):
            if wanted != found:
                return f"invalid character {quoted(found)} in literal {literal} (expecting '{wanted}')"
        return ""
    if position >= len(text) or error.msg.startswith("Unterminated string"):
        return ""
    character = quoted(text[position])
    if error.msg != "Expecting ',' delimiter":
        return f"invalid character {character} {EXPECTED.get(error.msg, 'looking for beginning of value')}"
    if position > MAX_EXPLAINED_CHARACTERS:
        return f"invalid character {character}"
    # The text before the error is valid, so the innermost open bracket shows whether this is an object or an array.
    is_object = innermost(text[:position]) == "{"
    return f"invalid character {character} {'after object key:value pair' if is_object else 'after array element'}"


def quoted(character: str) -> str:
    """Return a character with quotes, in Go's notation."""
    return {"'": "'\\''", '"': "'\"'"}.get(character, f"'{character}'")


def innermost(text: str) -> str:
    """Return the innermost bracket that is still open at the end of a text."""
    depth = 0
    for character in reversed(re.sub(r'"[^"\\]*(\\.[^"\\]*)*"', "", text)):
        depth += {"}": 1, "]": 1, "{": -1, "[": -1}.get(character, 0)
        if depth < 0:
            return character
    return ""


RAW_OBJECT = "map[string]json.RawMessage"
RAW_LIST = "[]json.RawMessage"

KINDS: dict[type, str] = {bool: "bool", int: "number", Fraction: "number", str: "string", list: "array", dict: "object"}


def mismatch(value: object, wanted: str) -> NotAMessageError:
    """Return the error for a value of the wrong type, with the number if one is expected."""
    shown = KINDS[type(value)]
    if shown == "number" and wanted not in ("[]uint8", "bool", "string", RAW_LIST, RAW_OBJECT):
        shown += f" {value}"
    return NotAMessageError(f"json: cannot unmarshal {shown} into Go value of type {wanted}")


MAX_NESTING = 100
"""Maximum nesting of messages, as in protobuf. Only transactions can be nested this deep."""


def fill(message: Message, value: object, level: int = 0) -> None:
    """Set a message's fields from a JSON value; `level` is the nesting level of the message."""
    if level > MAX_NESTING:
        raise nested_too_deep()
    if value is None:
        return
    if not isinstance(value, dict):
        raise mismatch(value, RAW_OBJECT)
    fields = message.DESCRIPTOR.fields_by_name
    camel = message.DESCRIPTOR.fields_by_camelcase_name
    for name, each in value.items():
        field = fields.get(name) or camel.get(name)
        if field is not None and each is not None:
            set_field(message, cast("FieldDescriptor", field), each, level)


def set_field(message: Message, field: FieldDescriptor, value: object, level: int) -> None:
    if field.is_repeated:
        if not isinstance(value, list):
            raise mismatch(value, RAW_LIST)
        if field.message_type is not None:
            for each in value:
                fill(getattr(message, field.name).add(), each, level + 1)
        else:
            getattr(message, field.name).extend([scalar(field, each) for each in value])
    elif field.message_type is not None:
        getattr(message, field.name).SetInParent()
        fill(getattr(message, field.name), value, level + 1)
    else:
        setattr(message, field.name, scalar(field, value))


INTEGERS = {
    FieldDescriptor.TYPE_INT64: ("int64", -(2**63), 2**63 - 1),
    FieldDescriptor.TYPE_UINT64: ("uint64", 0, 2**64 - 1),
    FieldDescriptor.TYPE_UINT32: ("uint32", 0, 2**32 - 1),
}


def scalar(field: FieldDescriptor, value: object) -> object:
    """Return the value of a field that is no message. Integers may be in strings, and enums may be names."""
    if field.type == FieldDescriptor.TYPE_BYTES:
        return bytes_from(value)
    if field.type == FieldDescriptor.TYPE_ENUM:
        return enum_number(cast("EnumDescriptor", field.enum_type), value)
    if field.type in INTEGERS:
        number = parse(DECODER.decode, value, at_end="unexpected end of JSON input") if type(value) is str else value
        return integer_within(number, *INTEGERS[field.type])
    expected, name = (bool, "bool") if field.type == FieldDescriptor.TYPE_BOOL else (str, "string")
    if type(value) is not expected:
        raise mismatch(value, name)
    return value


def integer_within(value: object, name: str, least: int, greatest: int) -> int:
    """Return an integer if it is in the range of a type of Go."""
    if type(value) is not int or not least <= value <= greatest:
        raise mismatch(value, name)
    return value


def enum_number(enum: EnumDescriptor, value: object) -> int:
    """Return an enum's number from its name or number."""
    if type(value) is not str:
        return integer_within(value, "protoreflect.EnumNumber", -(2**31), 2**31 - 1)
    if value not in enum.values_by_name:
        quoted = json.JSONEncoder(ensure_ascii=False).encode
        raise NotAMessageError(f"unknown value {quoted(quoted(value))} for enum {enum.full_name}")
    return int(enum.values_by_name[value].number)


BASE64_DIGITS = string.ascii_letters + string.digits + "+/"


def bytes_from(value: object) -> bytes:
    """Return bytes from base64, or from a list of numbers, in which null counts as 0."""
    if type(value) is list:
        return bytes(0 if each is None else integer_within(each, "uint8", 0, 255) for each in value)
    if type(value) is not str:
        raise mismatch(value, "[]uint8")
    text = value.replace("\r", "").replace("\n", "")
    position = base64_error(text)
    if position is not None:
        raise NotAMessageError(f"illegal base64 data at input byte {position}")
    return b64decode(text)


def base64_error(text: str) -> int | None:
    """Return the position of the first base64 error as Go counts it, or None if there is none."""
    end = len(text) - len(text.lstrip(BASE64_DIGITS))
    quantum = end % 4
    if end == len(text):
        return end - quantum if quantum else None
    if text[end] != "=" or quantum < 2:
        return end
    if quantum == 2:
        if text[end + 1 : end + 2] != "=":
            return end if text[end + 1 :] else len(text)
        end += 1
    return end + 1 if text[end + 1 :] else None
