"""A server around the core. `process.run` starts one.

The layers, from the top. Each imports only from those below it:

    process                                  start and shutdown; connects all parts
    bootstrap, backend, compactor, backups   the first start, the API's view of the node, periodic compaction, restore
    transport/                               TCP and TLS between servers, and the admission of peers
    node/                                    the driver of the core; `node.interfaces` defines its disk and transport
    config/                                  options and limits. The members in a data folder override the options
    storage/                                 the data folder: write-ahead log and snapshots
    membership, errors, logs                 rules for changes of members, exceptions, logging
"""
