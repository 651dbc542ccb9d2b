import java.io.*;
import java.util.*;
import org.apache.kafka.raft.*;
import org.apache.kafka.server.common.KRaftVersion;

/** The election state and the log. Kafka waits for each write, after which this class saves a copy of both. */
final class Disk extends MockQuorumStateStore {
    record Contents(Optional<ElectionState> election, Log.Copy log) {}

    final Log log;
    /** What would survive a crash now. */
    Contents saved;
    private final Server server;

    Disk(Server server) {
        this.server = server;
        log = new Log(server.cluster.begun.batch() > 0, this::write);
        if (server.cluster.founders.contains(server.name)) log.format(Members.voters(server.cluster.founders));
        saved = new Contents(Optional.empty(), log.copy());
    }

    public void writeElectionState(ElectionState state, KRaftVersion version) {
        write(() -> super.writeElectionState(state, version));
    }

    private void write(Runnable change) {
        if (server.writeFails()) throw new UncheckedIOException(new IOException("simulated disk error"));
        change.run();
        if (server.mayWrite()) saved = new Contents(readElectionState(), log.copy());
    }

    void crash() throws IllegalAccessException {
        clear();
        saved.election().ifPresent(state -> super.writeElectionState(state, KRaftVersion.KRAFT_VERSION_1));
        log.restore(saved.log());
    }

    Server.DiskState state() {
        var vote = saved.election().map(state -> Words.vote(server.name, state.optionalLeaderId(), state.optionalVotedKey()));
        return new Server.DiskState(saved.election().map(ElectionState::epoch).orElse(0), vote.orElse(null), saved.log().flushed());
    }
}
