"""The messages of election.proto. Generated from it by `make proto`: change that file, not this one."""

import raftimpl.etcd.mvcc_pb2  # noqa: F401
import raftimpl.etcd.rpc_pb2  # noqa: F401
from raftimpl.etcd.messages import define

globals().update(
    define(
        b'\n\x1craftimpl/etcd/election.proto\x12\x0cv3electionpb\x1a\x18raftimpl/etcd/mvcc.proto\x1a\x17raftimpl'
        b'/etcd/rpc.proto"Y\n\tLeaderKey\x12\x12\n\x04name\x18\x01 \x01(\x0cR\x04name\x12\x10\n\x03key\x18\x02 \x01(\x0cR\x03key\x12\x10\n\x03rev\x18\x03 \x01(\x03R'
        b'\x03rev\x12\x14\n\x05lease\x18\x04 \x01(\x03R\x05lease"Q\n\x0fCampaignRequest\x12\x12\n\x04name\x18\x01 \x01(\x0cR\x04name\x12\x14\n\x05lease\x18\x02 \x01(\x03'
        b'R\x05lease\x12\x14\n\x05value\x18\x03 \x01(\x0cR\x05value"y\n\x10CampaignResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb'
        b'.ResponseHeaderR\x06header\x12/\n\x06leader\x18\x02 \x01(\x0b2\x17.v3electionpb.LeaderKeyR\x06leader"X\n\x0fProc'
        b'laimRequest\x12/\n\x06leader\x18\x01 \x01(\x0b2\x17.v3electionpb.LeaderKeyR\x06leader\x12\x14\n\x05value\x18\x02 \x01(\x0cR\x05val'
        b'ue"H\n\x10ProclaimResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header"#\n\r'
        b'LeaderRequest\x12\x12\n\x04name\x18\x01 \x01(\x0cR\x04name"h\n\x0eLeaderResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserver'
        b'pb.ResponseHeaderR\x06header\x12 \n\x02kv\x18\x02 \x01(\x0b2\x10.mvccpb.KeyValueR\x02kv"@\n\rResignRequest\x12/\n\x06'
        b'leader\x18\x01 \x01(\x0b2\x17.v3electionpb.LeaderKeyR\x06leader"F\n\x0eResignResponse\x124\n\x06header\x18\x01 \x01(\x0b2'
        b'\x1c.etcdserverpb.ResponseHeaderR\x06header2\xf2\x02\n\x08Election\x12I\n\x08Campaign\x12\x1d.v3electionpb.Ca'
        b'mpaignRequest\x1a\x1e.v3electionpb.CampaignResponse\x12I\n\x08Proclaim\x12\x1d.v3electionpb.Proclai'
        b'mRequest\x1a\x1e.v3electionpb.ProclaimResponse\x12C\n\x06Leader\x12\x1b.v3electionpb.LeaderRequest\x1a'
        b'\x1c.v3electionpb.LeaderResponse\x12F\n\x07Observe\x12\x1b.v3electionpb.LeaderRequest\x1a\x1c.v3electi'
        b'onpb.LeaderResponse0\x01\x12C\n\x06Resign\x12\x1b.v3electionpb.ResignRequest\x1a\x1c.v3electionpb.Resi'
        b'gnResponseb\x06proto3'
    )
)
