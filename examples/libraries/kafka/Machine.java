import com.google.gson.*;
import java.util.*;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.raft.*;
import org.apache.kafka.server.common.OffsetAndEpoch;
import org.apache.kafka.snapshot.*;

/** The state machine is the list of its entries, and so is a snapshot. */
final class Machine implements RaftClient.Listener<String> {
    private static final Gson GSON =
            new GsonBuilder().setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE).create();

    record Write(int epoch, long offset, Runnable acknowledge) {}

    final List<Json> entries = new ArrayList<>();
    /** As in a controller, a write succeeds if its offset is committed before a new epoch is announced. */
    final Queue<Write> writes = new ArrayDeque<>();

    static List<Json> entriesIn(RawSnapshotReader snapshot) {
        var saved = new ArrayList<Json>();
        for (var batch : snapshot.records().batches()) {
            if (!batch.isControlBatch()) batch.forEach(record -> saved.add(GSON.fromJson(Utils.utf8(record.value()), Json.class)));
        }
        return saved;
    }

    public void handleLeaderChange(LeaderAndEpoch leader) {
        writes.removeIf(write -> write.epoch() != leader.epoch());
    }

    public void handleCommit(BatchReader<String> reader) {
        try (reader) {
            reader.forEachRemaining(batch -> entries.addAll(Words.entries(batch)));
        }
        while (!writes.isEmpty() && writes.peek().offset() < entries.size()) writes.remove().acknowledge().run();
    }

    public void handleLoadSnapshot(SnapshotReader<String> reader) {
        entries.clear();
        try (reader) {
            while (reader.hasNext()) {
                for (var record : reader.next()) entries.add(GSON.fromJson(record, Json.class));
            }
        }
    }

    /** Saves a snapshot and returns its id, unless there is nothing new to save. */
    Optional<OffsetAndEpoch> saveSnapshot(RaftClient<String> client) {
        if (entries.isEmpty()) return Optional.empty();
        var id = new OffsetAndEpoch(entries.size(), (int) entries.get(entries.size() - 1).number("term"));
        return client.createSnapshot(id, 0).map(writer -> {
            try (writer) {
                writer.append(entries.stream().map(GSON::toJson).toList());
                writer.freeze();
            }
            return id;
        });
    }
}
