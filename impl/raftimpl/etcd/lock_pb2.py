"""The messages of lock.proto. Generated from it by `make proto`: change that file, not this one."""

import raftimpl.etcd.rpc_pb2  # noqa: F401
from raftimpl.etcd.messages import define

globals().update(
    define(
        b'\n\x18raftimpl/etcd/lock.proto\x12\x08v3lockpb\x1a\x17raftimpl/etcd/rpc.proto"7\n\x0bLockRequest\x12\x12\n\x04'
        b'name\x18\x01 \x01(\x0cR\x04name\x12\x14\n\x05lease\x18\x02 \x01(\x03R\x05lease"V\n\x0cLockResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdser'
        b'verpb.ResponseHeaderR\x06header\x12\x10\n\x03key\x18\x02 \x01(\x0cR\x03key"!\n\rUnlockRequest\x12\x10\n\x03key\x18\x01 \x01(\x0cR\x03ke'
        b'y"F\n\x0eUnlockResponse\x124\n\x06header\x18\x01 \x01(\x0b2\x1c.etcdserverpb.ResponseHeaderR\x06header2z\n\x04Loc'
        b'k\x125\n\x04Lock\x12\x15.v3lockpb.LockRequest\x1a\x16.v3lockpb.LockResponse\x12;\n\x06Unlock\x12\x17.v3lockpb.Un'
        b'lockRequest\x1a\x18.v3lockpb.UnlockResponseb\x06proto3'
    )
)
