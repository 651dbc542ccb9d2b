import io.microraft.model.RaftModelFactory;
import io.microraft.model.impl.DefaultRaftModelFactory;
import io.microraft.model.log.*;
import io.microraft.model.persistence.*;
import io.microraft.persistence.*;
import java.io.IOException;
import java.util.*;

/** A store in memory, which keeps only flushed writes in a crash. A snapshot has one chunk. */
final class Disk implements RaftStore {
    private record Contents(RaftTermPersistentState term, SnapshotEntry snapshot, List<LogEntry> entries) {}

    private static final RaftModelFactory MODELS = new DefaultRaftModelFactory();

    private final Server server;
    private final TreeMap<Long, LogEntry> entries = new TreeMap<>();
    private RaftTermPersistentState term = MODELS.createRaftTermPersistentStateBuilder().setTerm(0).build();
    private SnapshotEntry snapshot;
    private Contents flushed = buffered();
    private RaftEndpointPersistentState endpoint;
    private RaftGroupMembersView founders;

    Disk(Server server) {
        this.server = server;
    }

    boolean isEmpty() {
        return endpoint == null;
    }

    boolean isFlushed() {
        return flushed.equals(buffered());
    }

    /** Puts the buffered writes on the disk, as an operating system may do at any time. */
    void writeBack() {
        flushed = buffered();
    }

    /** Returns a task that undoes all flushes from now on. */
    Runnable undo() {
        var before = flushed;
        return () -> flushed = before;
    }

    void crash() {
        term = flushed.term();
        snapshot = flushed.snapshot();
        entries.clear();
        flushed.entries().forEach(entry -> entries.put(entry.getIndex(), entry));
    }

    RestoredRaftState read() {
        return new RestoredRaftState(endpoint, founders, term, snapshot, flushed.entries());
    }

    Server.DiskState state() {
        var log = new ArrayList<>(Words.entries(flushed.snapshot()));
        for (var entry : flushed.entries()) {
            if (entry.getIndex() == log.size() && entry.getTerm() != flushed.snapshot().getTerm()) break;
            if (entry.getIndex() == log.size() + 1) log.add(Words.entry(entry));
        }
        return new Server.DiskState(flushed.term().getTerm(), Words.name(flushed.term().getVotedFor()), log);
    }

    private Contents buffered() {
        return new Contents(term, snapshot, List.copyOf(entries.values()));
    }

    private void write(Runnable change) throws IOException {
        if (server.writeFails()) throw new IOException("simulated disk error");
        change.run();
    }

    public void persistAndFlushLocalEndpoint(RaftEndpointPersistentState state) {
        endpoint = state;
    }

    /** A node calls this at every start, between restoring its state and its first election. */
    public void persistAndFlushInitialGroupMembers(RaftGroupMembersView members) {
        founders = members;
        server.show("start");
    }

    public void persistAndFlushTerm(RaftTermPersistentState state) throws IOException {
        write(() -> term = state);
        if (server.mayWrite()) writeBack();
    }

    public void persistLogEntries(List<LogEntry> appended) throws IOException {
        write(() -> appended.forEach(entry -> entries.put(entry.getIndex(), entry)));
    }

    public void persistSnapshotChunk(SnapshotChunk chunk) throws IOException {
        write(() -> snapshot = MODELS.createSnapshotEntryBuilder()
                .setIndex(chunk.getIndex())
                .setTerm(chunk.getTerm())
                .setGroupMembersView(chunk.getGroupMembersView())
                .setSnapshotChunks(List.of(chunk))
                .build());
    }

    public void truncateLogEntriesFrom(long index) throws IOException {
        write(() -> entries.tailMap(index, true).clear());
    }

    public void truncateLogEntriesUntil(long index) throws IOException {
        write(() -> entries.headMap(index, true).clear());
    }

    public void deleteSnapshotChunks(long index, int count) {}

    public void flush() throws IOException {
        write(() -> {
            if (server.mayWrite()) writeBack();
        });
    }
}
