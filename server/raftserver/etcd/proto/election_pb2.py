"""The messages of election.proto. Generated from it by `make proto`: change that file, not this one."""

import raftserver.etcd.proto.mvcc_pb2  # noqa: F401
import raftserver.etcd.proto.rpc_pb2  # noqa: F401
from raftserver.etcd.proto.pool import define

globals().update(
    define(
        b'\n$raftserver/etcd/proto/election.proto\x12\x0cv3electionpb\x1a raftserver/etcd/proto/mvcc'
        b'.proto\x1a\x1fraftserver/etcd/proto/rpc.proto"Y\n\tLeaderKey\x12\x12\n\x04name\x18\x01 \x01(\x0cR\x04name\x12\x10\n\x03key\x18'
        b'\x02 \x01(\x0cR\x03key\x12\x10\n\x03rev\x18\x03 \x01(\x03R\x03rev\x12\x14\n\x05lease\x18\x04 \x01(\x03R\x05lease"Q\n\x0fCampaignRequest\x12\x12\n\x04name\x18\x01 '
        b'\x01(\x0cR\x04name\x12\x14\n\x05lease\x18\x02 \x01(\x03R\x05lease\x12\x14\n\x05value\x18\x03 \x01(\x0cR\x05value"y\n\x10CampaignResponse\x124\n\x06hea'
        b'der\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header\x12/\n\x06leader\x18\x02 \x01(\x0b2\x17.v3electionpb.L'
        b'eaderKeyR\x06leader"X\n\x0fProclaimRequest\x12/\n\x06leader\x18\x01 \x01(\x0b2\x17.v3electionpb.LeaderKeyR\x06le'
        b'ader\x12\x14\n\x05value\x18\x02 \x01(\x0cR\x05value"H\n\x10ProclaimResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb.Re'
        b'sponseHeaderR\x06header"#\n\rLeaderRequest\x12\x12\n\x04name\x18\x01 \x01(\x0cR\x04name"h\n\x0eLeaderResponse\x124\n\x06h'
        b'eader\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header\x12 \n\x02kv\x18\x02 \x01(\x0b2\x10.mvccpb.KeyValueR'
        b'\x02kv"@\n\rResignRequest\x12/\n\x06leader\x18\x01 \x01(\x0b2\x17.v3electionpb.LeaderKeyR\x06leader"F\n\x0eResignR'
        b'esponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header2\xf2\x02\n\x08Election\x12I\n\x08Ca'
        b'mpaign\x12\x1d.v3electionpb.CampaignRequest\x1a\x1e.v3electionpb.CampaignResponse\x12I\n\x08Proclai'
        b'm\x12\x1d.v3electionpb.ProclaimRequest\x1a\x1e.v3electionpb.ProclaimResponse\x12C\n\x06Leader\x12\x1b.v3e'
        b'lectionpb.LeaderRequest\x1a\x1c.v3electionpb.LeaderResponse\x12F\n\x07Observe\x12\x1b.v3electionpb.'
        b'LeaderRequest\x1a\x1c.v3electionpb.LeaderResponse0\x01\x12C\n\x06Resign\x12\x1b.v3electionpb.ResignReq'
        b'uest\x1a\x1c.v3electionpb.ResignResponseb\x06proto3'
    )
)
