"""A separate protobuf pool for our message types.

Protobuf's default pool is global, and each name can be defined only once. Because etcd client libraries define
`etcdserverpb` there, we need a separate pool to run a client and this server in the same process.
"""

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper
from google.protobuf.message_factory import GetMessageClass

POOL = DescriptorPool()


def define(serialized: bytes) -> dict[str, object]:
    """Define the types of a serialized FileDescriptorProto, and return them by name. Its imports must come first."""
    file = FileDescriptorProto.FromString(serialized)
    POOL.Add(file)
    descriptor = POOL.FindFileByName(file.name)
    messages = {name: GetMessageClass(message) for name, message in descriptor.message_types_by_name.items()}
    enums = {name: EnumTypeWrapper(enum) for name, enum in descriptor.enum_types_by_name.items()}
    return {"DESCRIPTOR": descriptor, **messages, **enums}
