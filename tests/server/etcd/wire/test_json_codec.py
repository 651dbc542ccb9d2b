"""JSON that UTF-8 cannot express."""

import pytest

from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.wire.json_codec import InvalidJsonError, from_json


def test_a_lone_surrogate_in_a_name_is_an_unknown_field() -> None:
    assert from_json(rpc.RangeRequest, r'{"\ud800": 1, "limit": 2}') == rpc.RangeRequest(limit=2)


def test_a_lone_surrogate_in_a_string_is_replaced() -> None:
    assert from_json(rpc.MemberAddRequest, r'{"peerURLs": ["a\udc00\ud83d\ude00"]}').peerURLs == ["a\ufffd\U0001f600"]


@pytest.mark.parametrize("field", ["sort_order", "key", "limit"])
def test_a_lone_surrogate_in_another_value_is_refused(field: str) -> None:
    with pytest.raises(InvalidJsonError, match=field):
        from_json(rpc.RangeRequest, rf'{{"{field}": "\ud800"}}')
