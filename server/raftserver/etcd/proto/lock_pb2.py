"""The messages of lock.proto. Generated from it by `make proto`: change that file, not this one."""

import raftserver.etcd.proto.rpc_pb2  # noqa: F401
from raftserver.etcd.proto.pool import define

globals().update(
    define(
        b'\n raftserver/etcd/proto/lock.proto\x12\x08v3lockpb\x1a\x1fraftserver/etcd/proto/rpc.proto"7\n'
        b'\x0bLockRequest\x12\x12\n\x04name\x18\x01 \x01(\x0cR\x04name\x12\x14\n\x05lease\x18\x02 \x01(\x03R\x05lease"V\n\x0cLockResponse\x124\n\x06header'
        b'\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header\x12\x10\n\x03key\x18\x02 \x01(\x0cR\x03key"!\n\rUnlockRequest\x12'
        b'\x10\n\x03key\x18\x01 \x01(\x0cR\x03key"F\n\x0eUnlockResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeade'
        b'rR\x06header2z\n\x04Lock\x125\n\x04Lock\x12\x15.v3lockpb.LockRequest\x1a\x16.v3lockpb.LockResponse\x12;\n\x06Unlo'
        b'ck\x12\x17.v3lockpb.UnlockRequest\x1a\x18.v3lockpb.UnlockResponseb\x06proto3'
    )
)
