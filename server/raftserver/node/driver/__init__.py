"""The driver, which feeds timeouts and client requests to the Raft core and executes the core's outputs.

Read `driver` first. Its helpers are:

    inputs               inbox, message_checks, timers
    client requests      proposer, pending_requests, pending_changes, batch_timers, learner_throttle, timeout_causes
    request ids          request_window, horizon_start
    the state machine    applier, work_queue, snapshotter
    corruption checks    replica_comparison, checksum_tally
    the log in memory    shared_entries
    the surroundings     interfaces, trace_recorder, shutdown
"""
