import java.util.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.Records;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.raft.*;

/** The library's values in the trace format. An epoch is a term, and an end offset is the index of the last entry. */
final class Words {
    static String role(QuorumState quorum) {
        if (quorum.isLeader()) return "leader";
        if (quorum.isCandidate()) return "candidate";
        return quorum.isProspective() ? "pre-candidate" : "follower";
    }

    /** The winner of an election stores itself as the leader instead of its vote, which rules out other votes too. */
    static String vote(String server, OptionalInt leader, Optional<ReplicaKey> candidate) {
        if (leader.equals(OptionalInt.of(Members.id(server)))) return server;
        return candidate.map(key -> String.valueOf(key.id())).orElse(null);
    }

    static Json configuration(VoterSet voters) {
        return Json.of("voters", voters.voterIds().stream().sorted().map(String::valueOf).toList());
    }

    static List<Json> entries(Records records) {
        var entries = new ArrayList<Json>();
        for (var batch : records.batches()) {
            int term = batch.partitionLeaderEpoch();
            for (var record : batch) {
                if (batch.isControlBatch()) entries.add(entry(term, ControlRecord.of(record.key(), record.value())));
                else entries.add(Json.entry(term, Utils.utf8(record.value())));
            }
        }
        return entries;
    }

    static List<Json> entries(Batch<String> batch) {
        var entries = new ArrayList<Json>();
        for (var record : batch.controlRecords()) entries.add(entry(batch.epoch(), record));
        for (var value : batch.records()) entries.add(Json.entry(batch.epoch(), value));
        return entries;
    }

    private static Json entry(int term, ControlRecord record) {
        if (record.message() instanceof VotersRecord voters) {
            return Json.entry(term, "voters").with("configuration", configuration(VoterSet.fromVotersRecord(voters)));
        }
        return Json.entry(term, record.message() instanceof LeaderChangeMessage ? "no-op" : "version");
    }

    /** Describes a request that is sent in this term. */
    static Json request(ApiMessage request, int term) {
        if (request instanceof VoteRequestData data) {
            var vote = data.topics().get(0).partitions().get(0);
            var described = Json.voteRequest(vote.replicaEpoch(), vote.lastOffset(), vote.lastOffsetEpoch());
            // Kafka's pre-votes carry the current term, but the format wants that of the coming election.
            return vote.preVote() ? described.with("type", "PreVote", "term", vote.replicaEpoch() + 1L) : described;
        } else if (request instanceof FetchRequestData data) {
            var fetch = data.topics().get(0).partitions().get(0);
            return Json.fetch(fetch.currentLeaderEpoch(), fetch.fetchOffset(), fetch.lastFetchedEpoch());
        } else if (request instanceof BeginQuorumEpochRequestData) {
            return Json.message("Heartbeat", term, "commit", 0);
        }
        return other(term, name(request));
    }

    /** Describes a response that is sent in this term. Only the request says what the response refers to. */
    static Json response(ApiMessage request, ApiMessage response, int term) {
        if (response instanceof VoteResponseData data) {
            return voteResponse((VoteRequestData) request, data);
        } else if (response instanceof FetchResponseData data) {
            return fetchResponse((FetchRequestData) request, data);
        } else if (response instanceof FetchSnapshotResponseData data) {
            var snapshot = data.topics().get(0).partitions().get(0);
            if (snapshot.errorCode() != Errors.NONE.code()) return other(term, "FetchSnapshot refusal");
            return Json.snapshot(term, snapshot.snapshotId().endOffset(), snapshot.snapshotId().epoch());
        } else if (response instanceof BeginQuorumEpochResponseData) {
            return Json.message("HeartbeatResponse", term);
        }
        return other(term, name(request) + " response");
    }

    /** If a response refuses a fetch of entries or of a snapshot, returns the leader and the epoch that it names. */
    static Optional<LeaderAndEpoch> refusalOfFetch(ApiMessage response) {
        if (response instanceof FetchResponseData data) {
            var fetched = data.responses().get(0).partitions().get(0);
            var leader = fetched.currentLeader();
            return refusal(fetched.errorCode(), leader.leaderId(), leader.leaderEpoch());
        } else if (response instanceof FetchSnapshotResponseData data) {
            var fetched = data.topics().get(0).partitions().get(0);
            var leader = fetched.currentLeader();
            return refusal(fetched.errorCode(), leader.leaderId(), leader.leaderEpoch());
        }
        return Optional.empty();
    }

    private static Optional<LeaderAndEpoch> refusal(short error, int leader, int epoch) {
        if (error == Errors.NONE.code()) return Optional.empty();
        return Optional.of(new LeaderAndEpoch(leader < 0 ? OptionalInt.empty() : OptionalInt.of(leader), epoch));
    }

    private static Json voteResponse(VoteRequestData request, VoteResponseData response) {
        var vote = response.topics().get(0).partitions().get(0);
        boolean isGranted = vote.voteGranted();
        boolean isPreVote = request.topics().get(0).partitions().get(0).preVote();
        if (!isPreVote) return Json.voteResponse(vote.leaderEpoch(), isGranted);
        return Json.message("PreVoteResponse", vote.leaderEpoch() + (isGranted ? 1 : 0), "granted", isGranted);
    }

    private static Json fetchResponse(FetchRequestData request, FetchResponseData response) {
        var fetch = request.topics().get(0).partitions().get(0);
        var fetched = response.responses().get(0).partitions().get(0);
        int term = fetched.currentLeader().leaderEpoch();
        if (fetched.errorCode() != Errors.NONE.code()) return other(term, "Fetch refusal");
        if (fetched.snapshotId().epoch() >= 0) return other(term, "snapshot offer");
        if (fetched.divergingEpoch().epoch() >= 0) return other(term, "diverging epoch");
        var entries = entries((Records) fetched.records());
        long commit = Math.max(0, fetched.highWatermark()); // -1 until the leader's first commit
        return Json.append(term, fetch.fetchOffset(), fetch.lastFetchedEpoch(), entries, commit);
    }

    private static Json other(int term, String what) {
        return Json.message("Other", term, "what", what);
    }

    private static String name(ApiMessage request) {
        return ApiKeys.forId(request.apiKey()).name;
    }
}
