import com.alipay.sofa.jraft.entity.*;
import com.alipay.sofa.jraft.rpc.RpcRequests.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.*;

/** The library's values in the trace format. The name of a server is its port. */
final class Words {
    static PeerId peer(String name) {
        return new PeerId("server", Integer.parseInt(name));
    }

    static String name(Object address) {
        return address.toString().split(":")[1];
    }

    static String vote(PeerId candidate) {
        return candidate.isEmpty() ? null : name(candidate);
    }

    static long lastTerm(List<Json> entries) {
        return entries.isEmpty() ? 0 : entries.get(entries.size() - 1).number("term");
    }

    static String text(ByteBuffer data) {
        return StandardCharsets.UTF_8.decode(data.slice()).toString();
    }

    static Json configuration(Collection<?> voters, Collection<?> outgoing, Collection<?> learners) {
        return Json.of("voters", names(voters), "outgoing", names(outgoing), "learners", names(learners));
    }

    static Json entry(LogEntry entry, long prevTerm) {
        var members = configuration(entry.getPeers(), entry.getOldPeers(), entry.getLearners());
        return entry(entry.getId().getTerm(), prevTerm, text(entry.getData()), members);
    }

    /** An entry without data has members. The first one of a term only repeats them: it is the leader's no-op. */
    static Json entry(long term, long prevTerm, String data, Json members) {
        if (!data.isEmpty()) return Json.entry(term, data);
        var entry = Json.entry(term, members.toString());
        return term == prevTerm ? entry.with("configuration", members) : entry;
    }

    static Json request(Object request) {
        if (request instanceof RequestVoteRequest m) {
            return Json.message(m.getPreVote() ? "PreVote" : "RequestVote", m.getTerm())
                    .with("last_index", m.getLastLogIndex(), "last_term", m.getLastLogTerm());
        } else if (request instanceof AppendEntriesRequest m) {
            return Json.append(m.getTerm(), m.getPrevLogIndex(), m.getPrevLogTerm(), entries(m), m.getCommittedIndex());
        } else if (request instanceof InstallSnapshotRequest m) {
            return Json.snapshot(m.getTerm(), m.getMeta().getLastIncludedIndex(), m.getMeta().getLastIncludedTerm());
        } else if (request instanceof ReadIndexRequest) {
            return Json.message("Other", 0, "what", "ReadIndexRequest");
        }
        return Json.message("TimeoutNow", ((TimeoutNowRequest) request).getTerm());
    }

    /** The library takes the acknowledged index from the request, and so does the trace. */
    static Json response(Object request, Object response) {
        if (request instanceof RequestVoteRequest asked && response instanceof RequestVoteResponse m) {
            var type = asked.getPreVote() ? "PreVoteResponse" : "RequestVoteResponse";
            long term = asked.getPreVote() && m.getGranted() ? asked.getTerm() : m.getTerm();
            return Json.message(type, term, "granted", m.getGranted());
        } else if (request instanceof AppendEntriesRequest asked && response instanceof AppendEntriesResponse m) {
            return Json.appendResponse(m.getTerm(), m.getSuccess(), asked.getPrevLogIndex() + asked.getEntriesCount());
        } else if (request instanceof InstallSnapshotRequest asked && response instanceof InstallSnapshotResponse m) {
            return Json.appendResponse(m.getTerm(), m.getSuccess(), asked.getMeta().getLastIncludedIndex());
        } else if (response instanceof TimeoutNowResponse m) {
            return Json.message("Other", m.getTerm(), "what", "TimeoutNowResponse");
        } else if (response instanceof ReadIndexResponse) {
            return Json.message("Other", 0, "what", "ReadIndexResponse");
        }
        return Json.message("Other", 0, "what", "error " + ((ErrorResponse) response).getErrorCode());
    }

    private static List<Json> entries(AppendEntriesRequest request) {
        var entries = new ArrayList<Json>();
        long prevTerm = request.getPrevLogTerm();
        int offset = 0;
        for (var meta : request.getEntriesList()) {
            var data = request.getData().substring(offset, offset + (int) meta.getDataLen());
            var members = configuration(meta.getPeersList(), meta.getOldPeersList(), meta.getLearnersList());
            entries.add(entry(meta.getTerm(), prevTerm, data.toStringUtf8(), members));
            offset += data.size();
            prevTerm = meta.getTerm();
        }
        return entries;
    }

    private static List<String> names(Collection<?> peers) {
        return peers == null ? List.of() : peers.stream().map(Words::name).sorted().toList();
    }
}
