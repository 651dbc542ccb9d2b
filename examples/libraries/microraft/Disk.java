import io.microraft.model.RaftModelFactory;
import io.microraft.model.impl.DefaultRaftModelFactory;
import io.microraft.model.log.*;
import io.microraft.model.persistence.*;
import io.microraft.persistence.*;
import java.util.*;

/** A store in memory. Every write is durable at once, and a snapshot has one chunk. */
final class Disk implements RaftStore {
    private static final RaftModelFactory MODELS = new DefaultRaftModelFactory();

    private final Runnable onRestored;
    private final TreeMap<Long, LogEntry> entries = new TreeMap<>();
    private RaftTermPersistentState term = MODELS.createRaftTermPersistentStateBuilder().setTerm(0).build();
    private RaftEndpointPersistentState endpoint;
    private RaftGroupMembersView founders;
    private SnapshotEntry snapshot;

    Disk(Runnable onRestored) {
        this.onRestored = onRestored;
    }

    boolean isEmpty() {
        return endpoint == null;
    }

    /** Returns an entry of the snapshot. */
    Json compacted(long index) {
        var chunk = (SnapshotChunk) ((List<?>) snapshot.getOperation()).get(0);
        return (Json) ((List<?>) chunk.getOperation()).get((int) index - 1);
    }

    RestoredRaftState read() {
        return new RestoredRaftState(endpoint, founders, term, snapshot, List.copyOf(entries.values()));
    }

    public void persistAndFlushLocalEndpoint(RaftEndpointPersistentState state) {
        endpoint = state;
    }

    /** A node calls this at every start, between restoring its state and its first election. */
    public void persistAndFlushInitialGroupMembers(RaftGroupMembersView members) {
        founders = members;
        onRestored.run();
    }

    public void persistAndFlushTerm(RaftTermPersistentState state) {
        term = state;
    }

    public void persistLogEntries(List<LogEntry> appended) {
        appended.forEach(entry -> entries.put(entry.getIndex(), entry));
    }

    public void persistSnapshotChunk(SnapshotChunk chunk) {
        snapshot = MODELS.createSnapshotEntryBuilder()
                .setIndex(chunk.getIndex())
                .setTerm(chunk.getTerm())
                .setGroupMembersView(chunk.getGroupMembersView())
                .setSnapshotChunks(List.of(chunk))
                .build();
    }

    public void truncateLogEntriesFrom(long index) {
        entries.tailMap(index, true).clear();
    }

    public void truncateLogEntriesUntil(long index) {
        entries.headMap(index, true).clear();
    }

    public void deleteSnapshotChunks(long index, int count) {}

    public void flush() {}
}
