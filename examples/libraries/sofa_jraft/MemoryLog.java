import com.alipay.sofa.jraft.conf.*;
import com.alipay.sofa.jraft.entity.*;
import com.alipay.sofa.jraft.entity.codec.LogEntryCodecFactory;
import com.alipay.sofa.jraft.option.LogStorageOptions;
import com.alipay.sofa.jraft.storage.LogStorage;
import java.util.*;

/** A log in memory, in place of RocksDB. Entries are encoded, because the library changes the objects. */
final class MemoryLog implements LogStorage {
    /** Whether writes fail. Like the class for RocksDB, this one then says so in its results. */
    boolean isFailing;

    private final TreeMap<Long, byte[]> entries = new TreeMap<>();
    private LogEntryCodecFactory codec;
    private long first = 1;

    public boolean init(LogStorageOptions options) {
        isFailing = false;
        codec = options.getLogEntryCodecFactory();
        for (long index : entries.keySet()) {
            var entry = getEntry(index);
            if (entry.getType() != EnumOutter.EntryType.ENTRY_TYPE_CONFIGURATION) continue;
            var members = new Configuration(entry.getPeers(), entry.getLearners());
            var old = new Configuration(Objects.requireNonNullElse(entry.getOldPeers(), List.of()), entry.getOldLearners());
            options.getConfigurationManager().add(new ConfigurationEntry(entry.getId(), members, old));
        }
        return true;
    }

    public void shutdown() {}

    public long getFirstLogIndex() {
        return first;
    }

    public long getLastLogIndex() {
        return entries.isEmpty() ? 0 : entries.lastKey();
    }

    public LogEntry getEntry(long index) {
        return entries.containsKey(index) ? codec.decoder().decode(entries.get(index)) : null;
    }

    public long getTerm(long index) {
        return entries.containsKey(index) ? getEntry(index).getId().getTerm() : 0;
    }

    public boolean appendEntry(LogEntry entry) {
        entries.put(entry.getId().getIndex(), codec.encoder().encode(entry));
        return true;
    }

    public int appendEntries(List<LogEntry> appended) {
        if (isFailing) return 0;
        appended.forEach(this::appendEntry);
        return appended.size();
    }

    public boolean truncatePrefix(long firstKept) {
        if (isFailing) return false;
        first = firstKept;
        entries.headMap(firstKept).clear();
        return true;
    }

    public boolean truncateSuffix(long lastKept) {
        if (isFailing) return false;
        entries.tailMap(lastKept + 1).clear();
        return true;
    }

    public boolean reset(long next) {
        if (isFailing) return false;
        entries.clear();
        return truncatePrefix(next);
    }
}
