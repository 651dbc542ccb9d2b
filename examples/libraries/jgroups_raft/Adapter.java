import java.io.*;
import java.util.*;
import org.jgroups.*;
import org.jgroups.protocols.raft.*;
import org.jgroups.protocols.raft.election.*;
import org.jgroups.raft.StateMachine;
import org.jgroups.raft.util.Utils;
import org.jgroups.stack.Protocol;
import org.jgroups.util.*;

/** The protocols RAFT and ELECTION on the library's FileBasedLog. The adapter replaces the JGroups stack below. */
final class Adapter extends TestedServer implements StateMachine {
    /** RAFT without its thread: the adapter processes the queue. */
    private static final class Raft extends RAFT {
        @Override
        public void init() throws Exception {
            super.init();
            id = RAFT_ID;
            runner = new Runner("unused", () -> {}, null) {
                @Override
                public Runner start() {
                    return this;
                }
            };
        }

        void drain() {
            while (processingQueueSize() > 0) processQueue();
        }
    }

    private final class Network extends Protocol {
        @Override
        public Object down(Event event) {
            return null;
        }

        @Override
        public Object down(Message message) {
            message.setSrc(address(name));
            for (var to : message.getDest() == null ? reachable : List.of(name(message.getDest()))) {
                if (!to.equals(name)) send(to, described(message), message);
                else if (!message.isFlagSet(Message.TransientFlag.DONT_LOOPBACK)) election.up(message);
            }
            return null;
        }
    }

    /** The members after each change, by index and term. The entry itself names only one server. */
    private static final Map<List<Long>, Json> CONFIGURATIONS = new HashMap<>();

    private Raft raft;
    private Election election;
    private List<String> reachable;

    public static void main(String[] arguments) throws Exception {
        var can = List.of("change", "learners");
        serve(new Cluster.Library("jgroups-raft 1.1.4", "fifo", "applied", can, Adapter::new), arguments);
    }

    Adapter(Cluster cluster, String name) {
        super(cluster, name);
        CONFIGURATIONS.clear();
    }

    void start() throws Exception {
        applied = "";
        raft = new Raft();
        election = new Election();
        raft.raftId(name).members(cluster.founders).stateMachine(this).logDir(cluster.folder().toString());
        raft.setAddress(address(name)).setDownProtocol(election);
        election.setAddress(address(name)).setUpProtocol(raft).setDownProtocol(new Network());
        election.init();
        raft.init();
        raft.start();
        reachable = List.copyOf(cluster.servers.keySet());
        raft.handleView(currentView());
        show("start");
    }

    void crash() throws IOException {
        election.getVotes().reset();
        election.endRound();
        raft.log().close();
    }

    /** The server becomes the coordinator of a view with all servers, and starts a round of voting. */
    void timeout() {
        if (raft.isLeader()) return;
        reachable = reachable.stream().sorted(Comparator.comparing(other -> !other.equals(name))).toList();
        election.assume(currentView());
        election.startVotingThread();
    }

    void view(List<String> servers) {
        reachable = servers;
        raft.down(new Event(Event.VIEW_CHANGE, currentView()));
    }

    void heartbeat() {
        raft.flushCommitTable();
    }

    /** The duties that the library meets, or neglects only through a known bug. */
    List<String> promises() {
        return List.of(
                "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "adopt-a-newer-term",
                "keep-leading", "follow-the-leader", "acknowledge-all-entries", "back-off", "replicate-in-time",
                "commit-in-time", "send-entries-at-once", "append-writes", "pipeline-writes", "accept-a-change");
    }

    void propose(String value) throws Exception {
        if (raft.isLeader()) raft.setAsync(value.getBytes(), 0, value.length());
    }

    void change(String member, String to) throws Exception {
        if (!raft.isLeader()) return;
        if (to.equals("voter")) raft.addServer(member);
        else if (!member.equals(name)) raft.removeServer(member); // every server that is not a voter is a learner
    }

    void receive(Object message) {
        election.up((Message) message);
    }

    void compact() {
        raft.snapshotAsync();
    }

    void settle() {
        if (election.getVotes().numberOfValidResponses() >= raft.majority()) election.endRound();
        raft.drain();
    }

    Json state() {
        boolean collectsVotes = election.round > 0 && election.round == raft.currentTerm() && raft.leader() == null;
        var role = raft.isLeader() ? "leader" : collectsVotes ? "candidate" : "follower";
        return Json.state(raft.currentTerm(), name(raft.votedFor()), role, raft.commitIndex(), raft.lastAppended());
    }

    Json entry(long index, long prevTerm) {
        var entry = index < raft.log().firstAppended() ? null : raft.log().get(index);
        // An installed snapshot leaves an empty entry at its index.
        return entry == null || entry.length() == 0 ? null : described(entry, index);
    }

    private View currentView() {
        return View.create(address(reachable.get(0)), 1, reachable.stream().map(Adapter::address).toList());
    }

    private static Address address(String name) {
        return new ExtendedUUID(0, Long.parseLong(name)).put(RAFT.raft_id_key, name.getBytes());
    }

    private static String name(Address address) {
        return address == null ? null : Utils.extractRaftId(address);
    }

    private Json configurationAfter(LogEntry entry) {
        var change = new InternalCommand();
        try {
            change.readFrom(new ByteArrayDataInputStream(entry.command(), entry.offset(), entry.length()));
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
        var voters = new TreeSet<>(raft.members());
        if (change.type() == InternalCommand.Type.addServer) voters.add(Fields.get(change, "name"));
        else voters.remove(Fields.get(change, "name"));
        return Json.of("voters", voters);
    }

    private Json described(LogEntry entry, long index) {
        if (entry.internal()) {
            var members = CONFIGURATIONS.computeIfAbsent(List.of(index, entry.term()), at -> configurationAfter(entry));
            return Json.entry(entry.term(), "change").with("configuration", members);
        }
        var data = entry.length() == 0 ? "" : new String(entry.command(), entry.offset(), entry.length());
        return Json.entry(entry.term(), data);
    }

    private Json described(Message message) {
        var header = (RaftHeader) message.getHeaders().values().iterator().next();
        long term = header.currTerm();
        if (header instanceof AppendEntriesRequest) {
            var entries = new ArrayList<Json>();
            long prevIndex = Fields.get(header, "prev_log_index"), prevTerm = Fields.get(header, "prev_log_term");
            if (message.getObject() instanceof LogEntries sent) {
                sent.forEach(entry -> entries.add(described(entry, prevIndex + entries.size() + 1)));
            }
            return Json.append(term, prevIndex, prevTerm, entries, Fields.get(header, "leader_commit"));
        } else if (header instanceof AppendEntriesResponse) {
            AppendResult result = Fields.get(header, "result");
            return Json.appendResponse(term, result.success(), result.index());
        } else if (header instanceof InstallSnapshotRequest) {
            long index = Fields.get(header, "last_included_index");
            return Json.snapshot(term, index, Fields.get(header, "last_included_term"));
        } else if (header instanceof VoteResponse) {
            return Json.message("RequestVoteResponse", term, "granted", true);
        } else if (header instanceof LeaderElected elected) {
            return Json.message("Other", term, "what", "LeaderElected " + name(elected.leader()));
        }
        return Json.message("Other", term, "what", "VoteRequest"); // unlike RequestVote, it says nothing about a log
    }

    // The state machine

    public byte[] apply(byte[] data, int offset, int length, boolean responds) {
        applied += new String(data, offset, length) + " ";
        return null;
    }

    public void readContentFrom(DataInput input) throws IOException {
        applied = input.readUTF();
    }

    public void writeContentTo(DataOutput output) throws IOException {
        output.writeUTF(applied);
    }
}
