import com.alipay.sofa.jraft.*;
import com.alipay.sofa.jraft.Iterator;
import com.alipay.sofa.jraft.conf.*;
import com.alipay.sofa.jraft.core.*;
import com.alipay.sofa.jraft.entity.*;
import com.alipay.sofa.jraft.option.*;
import com.alipay.sofa.jraft.rpc.*;
import com.alipay.sofa.jraft.rpc.RpcRequests.*;
import com.alipay.sofa.jraft.storage.*;
import com.alipay.sofa.jraft.storage.snapshot.*;
import com.alipay.sofa.jraft.util.*;
import com.google.protobuf.Message;
import java.io.*;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.ExecutorService;

/** A SOFAJRaft node. Term, vote and snapshots are in the library's own files. */
final class Adapter extends TestedServer {
    private final class Machine extends StateMachineAdapter {
        private static final String FILE = "applied";

        public void onApply(Iterator entries) {
            for (; entries.hasNext(); entries.next()) applied += Words.text(entries.getData()) + " ";
        }

        public void onSnapshotSave(SnapshotWriter writer, Closure done) {
            try {
                Files.writeString(Path.of(writer.getPath(), FILE), applied);
            } catch (IOException failure) {
                throw new UncheckedIOException(failure);
            }
            writer.addFile(FILE);
            done.run(Status.OK());
        }

        public boolean onSnapshotLoad(SnapshotReader reader) {
            try {
                applied = Files.readString(Path.of(reader.getPath(), FILE));
            } catch (IOException failure) {
                throw new UncheckedIOException(failure);
            }
            return true;
        }
    }

    private static final String GROUP = "group";
    /** The library reads the real clock. No run is so long that a lease expires by itself. */
    private static final int ELECTION_TIMEOUT_MS = 20_000_000;

    final List<Runnable> timers = new ArrayList<>();
    Client client;
    private final MemoryLog disk = new MemoryLog();
    private NodeImpl node;

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "error");
        OneThread.install(GROUP);
        var can = new ArrayList<>(List.of("change", "learners", "change_voters"));
        if (List.of(arguments).contains("--compact")) can.add("compact");
        serve(new Cluster.Library("SOFAJRaft 1.4.1", "unordered", "appended", can, List.of(), Adapter::new), arguments);
    }

    Adapter(Cluster cluster, String name) {
        super(cluster, name);
    }

    void start() throws IOException {
        applied = "";
        var options = new NodeOptions();
        options.setFsm(new Machine());
        options.setElectionTimeoutMs(ELECTION_TIMEOUT_MS);
        options.setRaftMetaUri(cluster.folder().resolve("meta" + name).toString());
        if (compacts) options.setSnapshotUri(cluster.folder().resolve("snapshots" + name).toString());
        options.getRaftOptions().setSync(false);
        options.getRaftOptions().setMaxEntriesSize(2);
        options.getRaftOptions().setDisruptorBufferSize(1024);
        options.setServiceFactory(new DefaultJRaftServiceFactory() {
            public LogStorage createLogStorage(String uri, RaftOptions unused) {
                return disk;
            }
        });
        if (cluster.founders.contains(name)) {
            options.setInitialConf(new Configuration(cluster.founders.stream().map(Words::peer).toList()));
        }
        OneThread.starting = this;
        client = new Client(this);
        node = new NodeImpl(GROUP, Words.peer(name));
        NodeManager.getInstance().addAddress(node.getServerId().getEndpoint());
        if (!node.init(options)) throw new IllegalStateException("the node does not start");
        Fields.<ExecutorService>get(Fields.get(node, "readOnlyService"), "scheduledExecutorService").shutdownNow();
    }

    void crash() {
        NodeManager.getInstance().remove(node);
        timers.clear();
    }

    void timeout() throws Exception {
        expireLease();
        var timer = node.getNodeState() == State.STATE_CANDIDATE ? "voteTimer" : "electionTimer";
        Fields.<RepeatedTimer>get(node, timer).runOnceNow();
    }

    void heartbeat() {
        client.expireCalls();
        for (var timer : List.copyOf(timers)) {
            if (timers.remove(timer)) timer.run();
        }
    }

    /** The duties that the library meets, or neglects only through a known bug. */
    List<String> promises() {
        return List.of(
                "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "keep-campaigning",
                "grant-a-free-vote", "adopt-a-newer-term", "answer-an-old-leader", "send-heartbeats", "keep-leading",
                "step-down-when-removed", "follow-the-leader", "acknowledge-all-entries", "announce-the-election",
                "begin-with-a-no-op", "replicate-in-time", "append-writes", "pipeline-writes",
                "transfer-only-to-voters", "vote-for-a-successor");
    }

    void propose(String value) {
        node.apply(new Task(ByteBuffer.wrap(value.getBytes()), null));
    }

    void change(String member, String to) {
        var peer = Words.peer(member);
        try {
            if (to.equals("voter")) node.addPeer(peer, null);
            else if (to.equals("learner")) node.addLearners(List.of(peer), null);
            else if (node.getCurrentConf().contains(peer)) node.removePeer(peer, null);
            else node.removeLearners(List.of(peer), null);
        } catch (IllegalArgumentException refused) {
            // The change is invalid for these members.
        }
    }

    void changeVoters(List<String> add, List<String> remove) {
        var members = node.getCurrentConf();
        if (members == null) return;
        add.forEach(member -> members.addPeer(Words.peer(member)));
        remove.forEach(member -> members.removePeer(Words.peer(member)));
        if (members.isValid()) node.changePeers(members, null);
    }

    void receive(Object message) throws Exception {
        if (!(message instanceof Client.Call call)) {
            client.receive((Client.Reply) message);
            return;
        }
        var done = new RpcRequestClosure(OneThread.stub(RpcContext.class, Map.of("sendResponse", arguments -> {
            send(call.caller(), Words.response(call.request(), arguments[0]), new Client.Reply(call, arguments[0]));
            return null;
        })));
        var response = handle(call.request(), done);
        if (response != null) done.sendResponse(response);
    }

    void compact() {
        node.snapshot(null);
    }

    void settle() {
        OneThread.settle();
        if (node.getNodeState() == State.STATE_ERROR) throw new IllegalStateException("the node is in STATE_ERROR");
    }

    Json state() {
        var role = node.isLeader() ? "leader" : node.getNodeState() == State.STATE_CANDIDATE ? "candidate" : "follower";
        PeerId voted = Fields.get(node, "votedId");
        var vote = voted.isEmpty() ? null : Words.name(voted);
        // The ballot box does not learn of an installed snapshot.
        long commit = Math.max(
                Fields.<BallotBox>get(node, "ballotBox").getLastCommittedIndex(),
                Fields.<FSMCaller>get(node, "fsmCaller").getLastAppliedIndex());
        ConfigurationEntry conf = Fields.get(node, "conf");
        var members = Words.configuration(
                conf.getConf().getPeers(), conf.getOldConf().getPeers(), conf.getConf().getLearners());
        return Json.state(Fields.get(node, "currTerm"), vote, role, commit, log().getLastLogIndex())
                .with("configuration", members);
    }

    Json entry(long index, long prevTerm) {
        var entry = log().getEntry(index);
        if (entry == null) return null;
        var members = Words.configuration(entry.getPeers(), entry.getOldPeers(), entry.getLearners());
        return Words.entry(entry.getId().getTerm(), prevTerm, Words.text(entry.getData()), members);
    }

    private Message handle(Object request, RpcRequestClosure done) throws Exception {
        if (request instanceof AppendEntriesRequest m) return node.handleAppendEntriesRequest(m, done);
        if (request instanceof InstallSnapshotRequest m) return node.handleInstallSnapshot(m, done);
        if (request instanceof TimeoutNowRequest m) return node.handleTimeoutNowRequest(m, done);
        var vote = (RequestVoteRequest) request;
        expireLease();
        return vote.getPreVote() ? node.handlePreVoteRequest(vote) : node.handleRequestVoteRequest(vote);
    }

    private void expireLease() throws Exception {
        Fields.set(node, "lastLeaderTimestamp", Utils.monotonicMs() - ELECTION_TIMEOUT_MS);
    }

    private LogManager log() {
        return Fields.get(node, "logManager");
    }
}
