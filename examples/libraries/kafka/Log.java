import java.util.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.record.*;
import org.apache.kafka.common.utils.LogContext;
import org.apache.kafka.raft.*;
import org.apache.kafka.raft.internals.StringSerde;
import org.apache.kafka.snapshot.*;

/** The in-memory log of Kafka's own tests, with a view of its entries. The entry at offset N has the index N + 1. */
final class Log extends MockLog {
    private final boolean readsOneBatch;
    /** The kit asks for the whole log after every step, which would be slow without this cache. */
    private final Map<Long, Json> entriesByIndex = new HashMap<>();
    /** Counts the truncations, including those for a snapshot of the leader. */
    int truncations;

    Log(boolean readsOneBatch) {
        super(new TopicPartition("metadata", 0), Uuid.METADATA_TOPIC_ID, new LogContext());
        this.readsOneBatch = readsOneBatch;
    }

    /** Writes the first voters with kraft.version 1, as `kafka-storage format --initial-controllers` does. */
    void format(VoterSet voters) {
        var builder = new RecordsSnapshotWriter.Builder()
                .setRawSnapshotWriter(createNewSnapshotUnchecked(Snapshots.BOOTSTRAP_SNAPSHOT_ID).orElseThrow())
                .setVoterSet(Optional.of(voters));
        try (var writer = builder.build(new StringSerde())) {
            writer.freeze();
        }
    }

    /** Returns an entry, or null if it is compacted. */
    Json entry(long index) {
        if (index <= startOffset()) return null;
        if (!entriesByIndex.containsKey(index)) {
            var fetched = read(index - 1, Isolation.UNCOMMITTED);
            long offset = fetched.startOffsetMetadata.offset();
            for (var entry : Words.entries(fetched.records)) entriesByIndex.put(++offset, entry);
        }
        return entriesByIndex.get(index);
    }

    public LogFetchInfo read(long offset, Isolation isolation) {
        var fetched = super.read(offset, isolation);
        if (!readsOneBatch || fetched.records.sizeInBytes() == 0) return fetched;
        var records = (MemoryRecords) fetched.records;
        return new LogFetchInfo(records.slice(0, records.firstBatchSize()), fetched.startOffsetMetadata);
    }

    public void truncateTo(long offset) {
        truncations++;
        entriesByIndex.clear();
        super.truncateTo(offset);
    }

    public boolean truncateToLatestSnapshot() {
        truncations++;
        entriesByIndex.clear();
        // Unlike the real log, an empty MockLog ends at the new snapshot already, and refuses one of its last epoch.
        if (Fields.<List<?>>get(this, "batches").isEmpty()) Fields.<List<?>>get(this, "epochStartOffsets").clear();
        return super.truncateToLatestSnapshot();
    }

    public void reopen() {
        entriesByIndex.clear();
        super.reopen();
    }
}
