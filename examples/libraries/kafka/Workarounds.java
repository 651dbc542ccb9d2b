import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.*;
import org.apache.kafka.raft.*;
import org.apache.kafka.server.common.KRaftVersion;

/**
 * With --workarounds, the adapter avoids the bugs of docs/findings/kafka.md, which has their numbers. That confirms
 * their causes, and lets a run go on where a known bug would end it.
 */
final class Workarounds {
    /** Bug 1: makes the node read its voters again, from the snapshot and the whole log. */
    static void reloadVoters(Node node) throws IllegalAccessException {
        node.controlRecords.truncateNewEntries(0);
        Fields.set(node.controlRecords, "nextOffset", -1L);
        node.controlRecords.updateState();
    }

    /** Bug 2: keeps a follower from resuming its campaign, because its vote seems to be for another directory. */
    static void disguiseVote(QuorumStateStore store) {
        store.readElectionState().filter(state -> state.hasLeader() && state.hasVoted()).ifPresent(state -> {
            var vote = Optional.of(ReplicaKey.of(state.votedKey().id(), Uuid.ONE_UUID));
            var disguised = ElectionState.withElectedLeader(state.epoch(), state.leaderId(), vote, Set.of());
            store.writeElectionState(disguised, KRaftVersion.KRAFT_VERSION_1);
        });
    }

    /** Bugs 3 and 4: returns whether a message would be fatal because its sender is not a known voter. */
    static boolean mustDrop(Node node, Object message) {
        if (message instanceof Adapter.Reply reply && reply.data() instanceof BeginQuorumEpochResponseData) {
            return !node.quorum.isVoter(Members.key(reply.request().destination().host()));
        } else if (message instanceof Adapter.Call call && call.request().data() instanceof EndQuorumEpochRequestData) {
            return !node.quorum.isVoter(Members.key(call.caller()));
        }
        return false;
    }

    /** Bug 5: gives a restarted follower the address of its leader. */
    static void attachToLeader(QuorumState quorum) {
        if (!quorum.isUnattached()) return;
        quorum.leaderId().ifPresent(leader -> {
            quorum.transitionToFollower(quorum.epoch(), leader, Members.endpoints(String.valueOf(leader)));
        });
    }
}
