package main

import (
	"cmp"
	"math"

	"go.etcd.io/raft/v3"

	"raftproof/kit"
)

// options are drawn for each random run; README.md explains them. The first value is the default, and a limit of 0
// means no limit. A proposal has about 3 bytes of data, and about 10 bytes as an encoded entry.
var options = map[string][]int{
	// Fields of raft.Config.
	"max_inflight_messages": {8, 1, 2},
	"max_inflight_bytes":    {0, 1, 6},
	"max_uncommitted_bytes": {0, 1, 8},
	"max_message_bytes":     {0, 1, 32},
	"max_apply_bytes":       {0, 1, 32},
	"forwarding":            {1, 0},
	"pre_vote_alone":        {0, 1},

	// Choices of the application.
	"always_joint":          {0, 1},
	"explicit_leave":        {0, 1},
	"entries_per_proposal":  {1, 2},
	"uneven_entries":        {0, 1},
	"kept_entries":          {0, 1, 3},
	"slow_snapshots":        {0, 1},
	"report_snapshot_sent":  {0, 1},
	"report_unreachable":    {0, 1},
	"durable_state_machine": {0, 1},
	"lazy_sync":             {0, 1},
	"plain_ready":           {0, 1},
}

const noLimit = math.MaxInt

func (a *adapter) isOn(option string) bool { return a.host.Options[option] != 0 }

// configFor combines the configuration from the command line with the options of a run.
func configFor(host *kit.Host[raftMessage], config raft.Config) raft.Config {
	limit := func(option string) uint64 { return uint64(cmp.Or(host.Options[option], noLimit)) }
	config.ElectionTick, config.HeartbeatTick = clock.MinElectionTicks, clock.HeartbeatTicks
	config.MaxInflightMsgs = host.Options["max_inflight_messages"]
	config.MaxInflightBytes = limit("max_inflight_bytes")
	config.MaxUncommittedEntriesSize = limit("max_uncommitted_bytes")
	config.MaxCommittedSizePerReady = limit("max_apply_bytes")
	// The library requires that a message fits into the bytes in flight.
	config.MaxSizePerMsg = min(config.MaxSizePerMsg, limit("max_message_bytes"), config.MaxInflightBytes)
	if host.Batch == 1 { // The library limits bytes, not entries. Only this limit can be expressed in both units.
		config.MaxSizePerMsg = 0
	}
	config.DisableProposalForwarding = host.Options["forwarding"] == 0
	config.PreVote = config.PreVote || host.PreVote
	if !host.Ticks { // a lease means nothing if timers fire at arbitrary moments
		config.ReadOnlyOption = raft.ReadOnlySafe
	}
	// Without both PreVote and CheckQuorum, a new member can stop the cluster. Leases require CheckQuorum.
	if host.Options["pre_vote_alone"] != 0 && config.PreVote && config.ReadOnlyOption == raft.ReadOnlySafe {
		config.CheckQuorum = false
	}
	// Only this mode lets the application report applied entries separately from written entries.
	isAsync := config.AsyncStorageWrites && (host.PendingWrites || host.Options["plain_ready"] == 0)
	config.AsyncStorageWrites = isAsync || host.LaggingApply
	return config
}

// Promises returns the duties that the library meets with the options of this run, or neglects only
// through a known bug.
func (a *adapter) Promises() []string {
	promises := []string{
		"vote-as-a-learner", "answer-an-old-candidate", "wait-after-a-vote", "announce-the-election",
		"begin-with-a-no-op", "forward-reads", "forward-transfers", "finish-a-transfer", "hold-writes-during-a-transfer",
		"serve-early-reads", "serve-late-reads", "vote-for-an-unknown-server", "follow-an-unknown-leader",
		"apply-changes-before-campaigning", "campaign-at-timeout", "campaign-for-a-reason", "ask-before-a-new-term",
		"ask-all-voters", "win-with-a-quorum", "wait-for-pre-votes", "keep-campaigning", "grant-a-free-vote",
		"adopt-a-newer-term", "time-out", "wait-after-a-heartbeat", "send-heartbeats", "keep-leading",
		"follow-the-leader", "acknowledge-all-entries", "back-off", "replicate-in-time", "commit-in-time",
		"append-writes", "append-forwarded-writes", "accept-a-change", "serve-reads", "start-a-transfer",
		"give-up-a-transfer", "transfer-only-to-voters", "transfer-only-on-request", "transfer-only-when-ready",
		"take-over", "vote-for-a-successor",
	}
	promise := func(isKept bool, duties ...string) {
		if isKept {
			promises = append(promises, duties...)
		}
	}
	promise(a.config.CheckQuorum, "step-down-without-a-quorum", "ignore-disruptive-servers")
	promise(a.config.CheckQuorum || a.config.PreVote, "answer-an-old-leader")
	promise(a.config.StepDownOnRemoval, "step-down-when-removed")
	promise(!a.config.DisableProposalForwarding, "forward-writes")
	promise(a.host.Options["max_uncommitted_bytes"] == 0, "pipeline-writes")
	promise(a.host.Options["entries_per_proposal"] == 1, "append-or-refuse-writes")
	// A follower that is taken for unreachable is probed, one message per heartbeat.
	promise(!a.isOn("report_unreachable"), "send-entries-at-once", "send-commits-at-once", "send-committed-changes-at-once")
	return promises
}
