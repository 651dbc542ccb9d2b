"""Read the names, dates and extensions of certificates. Signatures and chains are left to OpenSSL.

The ssl module lists only the authorities in a file, and none at all if it cannot decode an extension of one of them.
"""

import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

PEM_CERTIFICATE = re.compile(rb"-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----([\w+/=\s]+)-----END")

# Tags in DER, the binary encoding of certificates
VERSION = 0xA0
EXTENSIONS = 0xA3
TIME_WITHOUT_CENTURY = 0x17
TEXT_ENCODINGS = {0x14: "latin-1", 0x1C: "utf-32-be", 0x1E: "utf-16-be"}

LONG_LENGTH = 0x80
"""The DER flag for a long-form length: the flagged byte gives the size of the length, not the length itself."""

BASIC_CONSTRAINTS = b"\x55\x1d\x13"
"""The object identifier of the extension that says whether a certificate is an authority."""

ATTRIBUTE_NAMES = {
    b"\x55\x04\x03": "commonName",
    b"\x55\x04\x06": "countryName",
    b"\x55\x04\x07": "localityName",
    b"\x55\x04\x08": "stateOrProvinceName",
    b"\x55\x04\x0a": "organizationName",
    b"\x55\x04\x0b": "organizationalUnitName",
}
"""The usual parts of a subject, by object identifier. Other parts are shown without a name."""


class Certificate(NamedTuple):
    """A certificate in one of a node's TLS files. Times are in seconds since the epoch."""

    file: str
    subject: str
    valid_from: float
    expires_at: float


class Element(NamedTuple):
    """A value in DER. Its content may consist of further elements."""

    tag: int
    content: bytes


def read_certificates(file: Path) -> list[Certificate]:
    """Return the certificates in a PEM file. Raises OSError if the file cannot be read."""
    certificates = []
    for encoded in PEM_CERTIFICATE.findall(file.read_bytes()):
        with suppress(ValueError):  # one malformed certificate does not make a bundle unusable
            certificates.append(parse_certificate(file, b64decode(encoded)))
    return certificates


def parse_certificate(file: Path, data: bytes) -> Certificate:
    """Decode the structure in section 4.1 of RFC 5280. Raises ValueError if it is malformed."""
    fields = [field.content for field in split_fields(data) if field.tag != VERSION]
    _serial, _algorithm, _issuer, validity, subject = fields[:5]
    valid_from, expires_at = map(parse_time, split_elements(validity))
    attributes = [attribute for group in split_elements(subject) for attribute in split_elements(group.content)]
    return Certificate(str(file), ", ".join(map(format_attribute, attributes)), valid_from, expires_at)


def lacks_basic_constraints(data: bytes) -> bool:
    """Return whether a certificate has extensions but no basic constraints. Raises ValueError if it is malformed."""
    for field in split_fields(data):
        if field.tag == EXTENSIONS:
            [extensions] = split_elements(field.content)
            parts = (split_elements(extension.content) for extension in split_elements(extensions.content))
            return all(identifier.content != BASIC_CONSTRAINTS for identifier, *_ in parts)
    return False  # version 1 has no extensions, and etcd accepts such a root too


def split_fields(data: bytes) -> Iterator[Element]:
    certificate, *_ = split_elements(data)
    signed_part, *_ = split_elements(certificate.content)
    return split_elements(signed_part.content)


def split_elements(data: bytes) -> Iterator[Element]:
    while data:
        tag, length = data[:2]
        start = 2
        if length >= LONG_LENGTH:
            start += length - LONG_LENGTH
            length = int.from_bytes(data[2:start])
        yield Element(tag, data[start : start + length])
        data = data[start + length :]


def parse_time(element: Element) -> float:
    text = element.content.decode()
    if element.tag == TIME_WITHOUT_CENTURY:
        century = "20" if text < "50" else "19"
        text = century + text
    return datetime.strptime(text, "%Y%m%d%H%M%S%z").timestamp()


def format_attribute(attribute: Element) -> str:
    identifier, value = split_elements(attribute.content)
    text = value.content.decode(TEXT_ENCODINGS.get(value.tag, "utf-8"), "replace")
    name = ATTRIBUTE_NAMES.get(identifier.content)
    return f"{name}={text}" if name else text
