"""Errors about invalid JSON: etcd has the texts of Go's decoder, and raftproof has its own.

Recorded answers keep etcd's texts. Only the text may differ, and only if both servers say that the JSON is invalid.
"""

import re

GO_TEXTS = (
    "unexpected EOF",
    "unexpected end of JSON input",
    "invalid character '.*",
    "json: cannot unmarshal .* into Go value of type .*",
    r"illegal base64 data at input byte \d+",
    "unknown value .* for enum .*",
)

ANY_GO_TEXT = "|".join(GO_TEXTS)

OF_ETCD = re.compile(rf'"error":"({ANY_GO_TEXT})",("code":\d+),"message":"\1"')
OURS = re.compile(r'"error":"(invalid JSON\b.*)",("code":\d+),"message":"\1"')


def with_etcd_text(ours: str, etcd: str) -> str:
    """Return our answer with etcd's text, if both are errors about invalid JSON. The status and the code stay ours."""
    recorded = OF_ETCD.search(etcd)
    if recorded is None:
        return ours
    text = recorded[1]
    return OURS.sub(lambda found: f'"error":"{text}",{found[2]},"message":"{text}"', ours)
