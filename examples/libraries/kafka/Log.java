import java.util.*;
import java.util.function.Consumer;
import java.util.stream.LongStream;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.record.*;
import org.apache.kafka.common.utils.LogContext;
import org.apache.kafka.raft.*;
import org.apache.kafka.raft.internals.StringSerde;
import org.apache.kafka.snapshot.*;

/** The in-memory log of Kafka's own tests, with a view of its entries. The entry at offset N has the index N + 1. */
final class Log extends MockLog {
    /** The private fields of a MockLog that stand for files, and the entries that are safe in them. */
    record Copy(List<?> batches, List<?> epochs, Map<?, ?> snapshots, List<Json> flushed) {}

    private final boolean readsOneBatch;
    private final Consumer<Runnable> disk;
    /** The kit asks for the whole log after every step, which would be slow without this cache. */
    private final Map<Long, Json> entriesByIndex = new HashMap<>();
    /** Counts the truncations, including those for a snapshot of the leader. */
    int truncations;

    Log(boolean readsOneBatch, Consumer<Runnable> disk) {
        super(new TopicPartition("metadata", 0), Uuid.METADATA_TOPIC_ID, new LogContext());
        this.readsOneBatch = readsOneBatch;
        this.disk = disk;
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

    Json entry(long index) {
        if (entriesByIndex.containsKey(index)) return entriesByIndex.get(index);
        if (index <= startOffset()) {
            long offset = 0;
            for (var entry : Machine.entriesIn(latestSnapshot().orElseThrow())) entriesByIndex.put(++offset, entry);
        } else {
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
        disk.accept(() -> super.truncateTo(offset));
    }

    public void flush(boolean isForced) {
        disk.accept(() -> super.flush(isForced));
    }

    public boolean truncateToLatestSnapshot() {
        truncations++;
        entriesByIndex.clear();
        // Unlike the real log, an empty MockLog ends at the new snapshot already, and refuses one of its last epoch.
        if (Fields.<List<?>>get(this, "batches").isEmpty()) Fields.<List<?>>get(this, "epochStartOffsets").clear();
        return super.truncateToLatestSnapshot();
    }

    Copy copy() {
        long last = Math.min(firstUnflushedOffset(), endOffset().offset());
        var flushed = LongStream.rangeClosed(1, last).mapToObj(this::entry).toList();
        return new Copy(List.copyOf(Fields.get(this, "batches")), List.copyOf(Fields.get(this, "epochStartOffsets")),
                Map.copyOf(Fields.get(this, "snapshots")), flushed);
    }

    /** Returns to a copy, without its unflushed entries. Like the real log, this one does not save its high watermark. */
    void restore(Copy copy) throws IllegalAccessException {
        entriesByIndex.clear();
        Fields.set(this, "batches", new ArrayList<>(copy.batches()));
        Fields.set(this, "epochStartOffsets", new ArrayList<>(copy.epochs()));
        Fields.set(this, "snapshots", new TreeMap<>(copy.snapshots()));
        Fields.set(this, "firstUnflushedOffset", (long) copy.flushed().size());
        reopen();
        Fields.set(this, "highWatermark", new LogOffsetMetadata(startOffset()));
    }
}
