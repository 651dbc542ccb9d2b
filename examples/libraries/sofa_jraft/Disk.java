import com.alipay.sofa.jraft.core.DefaultJRaftServiceFactory;
import com.alipay.sofa.jraft.entity.PeerId;
import com.alipay.sofa.jraft.option.RaftOptions;
import com.alipay.sofa.jraft.storage.*;
import com.alipay.sofa.jraft.storage.impl.LocalRaftMetaStorage;
import java.io.File;
import java.util.*;
import java.util.function.BooleanSupplier;

/** The log, and the library's own file for the term and the vote. */
final class Disk extends DefaultJRaftServiceFactory {
    final MemoryLog log = new MemoryLog();
    private final Server server;
    private long savedTerm;
    private String savedVote;

    Disk(Server server) {
        this.server = server;
    }

    public LogStorage createLogStorage(String uri, RaftOptions options) {
        return log;
    }

    public RaftMetaStorage createRaftMetaStorage(String folder, RaftOptions options) {
        return new LocalRaftMetaStorage(folder, options) {
            public boolean setVotedFor(PeerId vote) {
                return write(() -> super.setVotedFor(vote));
            }

            public boolean setTermAndVotedFor(long term, PeerId vote) {
                return write(() -> super.setTermAndVotedFor(term, vote));
            }

            /** To let the library's own code fail, a folder takes the place of its temporary file. */
            private boolean write(BooleanSupplier save) {
                if (!server.mayWrite()) return true;
                var obstacle = new File(folder, "raft_meta.tmp");
                boolean fails = server.writeFails() && obstacle.mkdir();
                boolean result = save.getAsBoolean();
                if (fails) {
                    obstacle.delete();
                } else {
                    savedTerm = getTerm();
                    savedVote = Words.vote(getVotedFor());
                }
                return result;
            }
        };
    }

    /** A snapshot is saved before the log is adjusted to it. A log that conflicts with it no longer counts. */
    Server.DiskState state(List<Json> snapshot) {
        var entries = new ArrayList<>(snapshot);
        long loggedTerm = log.getTerm(snapshot.size());
        if (loggedTerm == 0 || loggedTerm == Words.lastTerm(snapshot)) {
            for (long index = snapshot.size() + 1; log.getTerm(index) != 0; index++) {
                entries.add(Words.entry(log.getEntry(index), Words.lastTerm(entries)));
            }
        }
        return new Server.DiskState(savedTerm, savedVote, entries);
    }
}
