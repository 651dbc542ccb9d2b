import io.microraft.RaftEndpoint;
import io.microraft.model.groupop.UpdateRaftGroupMembersOp;
import io.microraft.model.log.*;
import io.microraft.model.message.*;
import java.util.*;

/** The library's values in the trace format. */
final class Words {
    static String name(RaftEndpoint endpoint) {
        return endpoint == null ? null : (String) endpoint.getId();
    }

    static Json configuration(Collection<RaftEndpoint> members, Collection<RaftEndpoint> voters) {
        var learners = members.stream().filter(member -> !voters.contains(member)).map(Words::name).toList();
        return Json.of("voters", voters.stream().map(Words::name).toList(), "learners", learners);
    }

    static Json entry(LogEntry entry) {
        if (entry.getOperation() instanceof UpdateRaftGroupMembersOp change) {
            return Json.entry(entry.getTerm(), "change")
                    .with("configuration", configuration(change.getMembers(), change.getVotingMembers()));
        }
        return Json.entry(entry.getTerm(), (String) entry.getOperation());
    }

    @SuppressWarnings("unchecked")
    static List<Json> entries(SnapshotEntry snapshot) {
        return snapshot == null ? List.of() : (List<Json>) ((List<SnapshotChunk>) snapshot.getOperation()).get(0).getOperation();
    }

    static Json message(RaftMessage message) {
        int term = message.getTerm();
        if (message instanceof PreVoteRequest m) {
            return Json.message("PreVote", term, "last_index", m.getLastLogIndex(), "last_term", m.getLastLogTerm());
        } else if (message instanceof PreVoteResponse m) {
            return Json.message("PreVoteResponse", term, "granted", m.isGranted());
        } else if (message instanceof VoteRequest m) {
            return Json.voteRequest(term, m.getLastLogIndex(), m.getLastLogTerm());
        } else if (message instanceof VoteResponse m) {
            return Json.voteResponse(term, m.isGranted());
        } else if (message instanceof AppendEntriesRequest m) {
            var entries = m.getLogEntries().stream().map(Words::entry).toList();
            return Json.append(term, m.getPreviousLogIndex(), m.getPreviousLogTerm(), entries, m.getCommitIndex());
        } else if (message instanceof AppendEntriesSuccessResponse m) {
            return Json.appendResponse(term, true, m.getLastLogIndex());
        } else if (message instanceof AppendEntriesFailureResponse) {
            return Json.appendResponse(term, false, 0);
        } else if (message instanceof TriggerLeaderElectionRequest) {
            return Json.message("TimeoutNow", term);
        } else if (message instanceof InstallSnapshotRequest m) {
            if (!m.isSenderLeader()) return Json.message("Other", term, "what", "snapshot from a follower");
            return Json.snapshot(term, m.getSnapshotIndex(), m.getSnapshotTerm());
        }
        return Json.message("Other", term, "what", "request for a chunk");
    }
}
