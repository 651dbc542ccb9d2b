import com.alipay.sofa.jraft.*;
import com.alipay.sofa.jraft.closure.ReadIndexClosure;
import com.alipay.sofa.jraft.conf.*;
import com.alipay.sofa.jraft.core.*;
import com.alipay.sofa.jraft.entity.*;
import com.alipay.sofa.jraft.option.*;
import com.alipay.sofa.jraft.rpc.*;
import com.alipay.sofa.jraft.rpc.RpcRequests.*;
import com.alipay.sofa.jraft.rpc.impl.core.*;
import com.alipay.sofa.jraft.storage.*;
import com.alipay.sofa.jraft.storage.io.FileReader;
import com.google.protobuf.Message;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CompletableFuture;

/** A SOFAJRaft node with its own timers. Term, vote and snapshots are in the library's own files. */
final class Adapter extends EventLoopServer {
    private static final String GROUP = "group";
    private static final List<String> CAPABILITIES = List.of(
            "applied", "batch", "change", "learners", "change_voters", "compact", "read", "lease_free_reads", "transfer",
            "pre_vote", "crash_after", "pending_writes", "blocking_writes");

    /**
     * A follower looks every 1 to 2 s whether its leader has been silent for 1 s. Heartbeats are 100 ms apart, but a
     * looser bound needs fewer ticks.
     */
    private static final Timing TIMING = new Timing(Duration.ofMillis(250), Duration.ofSeconds(1), Duration.ofSeconds(3));

    private final Disk disk = new Disk(this);
    private Machine machine;
    private NodeImpl node;

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "error");
        RewritingLoader.restartProgram();
        failAtPrintedExceptions();
        OneThread.install(GROUP);
        serve(new Cluster.Library("SOFAJRaft 1.4.1", "unordered", "appended", CAPABILITIES, Adapter::new)
                .withOption("maxEntriesSize", 1024, 2).withOption("leaseReads", 0, 1)
                .withOption("instantReconnect", 0, 1), TIMING);
    }

    Adapter(Cluster cluster, String name) {
        super(cluster, name);
    }

    void start() throws IOException {
        machine = new Machine(this);
        var options = new NodeOptions();
        options.setFsm(machine);
        options.setServiceFactory(disk);
        options.setAppendEntriesExecutors(OneThread.sendingExecutors());
        options.setRaftMetaUri(cluster.folder().resolve("meta" + name).toString());
        options.setSnapshotUri(cluster.folder().resolve("snapshots" + name).toString());
        int batch = cluster.begun.batch();
        options.getRaftOptions().setMaxEntriesSize(batch > 0 ? batch : (int) cluster.option("maxEntriesSize"));
        if (hasLeaseReads()) options.getRaftOptions().setReadOnlyOptions(ReadOnlyOption.ReadOnlyLeaseBased);
        options.setRpcInstallSnapshotTimeout(options.getRpcDefaultTimeout()); // no liveness test waits for 5 minutes
        // These two only save time: files survive a simulated crash anyway, and no run fills a queue.
        options.getRaftOptions().setSync(false);
        options.getRaftOptions().setDisruptorBufferSize(1024);
        if (cluster.founders.contains(name)) {
            options.setInitialConf(new Configuration(cluster.founders.stream().map(Words::peer).toList()));
        }
        node = new NodeImpl(GROUP, Words.peer(name));
        NodeManager.getInstance().addAddress(node.getServerId().getEndpoint());
        if (!node.init(options)) throw new IllegalStateException("the node does not start");
    }

    void crash() {
        NodeManager.getInstance().remove(node);
        // All servers share one file service, which must forget the snapshots that the dead process was sending.
        Map<Long, FileReader> readers = Fields.get(FileService.getInstance(), "fileReaderMap");
        readers.values().removeIf(reader -> reader.getPath().startsWith(node.getOptions().getSnapshotUri() + "/"));
    }

    /** The duties that the library meets, or neglects only through a known bug. */
    List<String> promises() {
        var duties = new ArrayList<>(List.of(
                "campaign-at-timeout", "campaign-for-a-reason", "keep-campaigning", "grant-a-free-vote",
                "adopt-a-newer-term", "answer-an-old-leader", "keep-leading", "step-down-when-removed",
                "follow-the-leader", "acknowledge-all-entries", "begin-with-a-no-op", "append-writes",
                "transfer-only-to-voters", "vote-for-a-successor", "time-out", "wait-after-a-heartbeat",
                "step-down-without-a-quorum"));
        if (cluster.option("instantReconnect") == 1) { // a node sends nothing without a connection
            duties.addAll(List.of("ask-all-voters", "announce-the-election", "pipeline-writes"));
        }
        return duties;
    }

    /** Without ticks, one clock runs alone at each timeout, which no lease survives. */
    boolean hasLeaseReads() {
        return cluster.option("leaseReads") == 1 && cluster.begun.ticks();
    }

    boolean isFatal(Throwable stored) {
        return true;
    }

    // The requests of clients

    void propose(String value) {
        node.apply(new Task(ByteBuffer.wrap(value.getBytes()), status -> {
            if (status.isOk()) acknowledge(value);
            else refuse(value);
        }));
    }

    void read(String read) {
        node.readIndex(read.getBytes(), new ReadIndexClosure() {
            public void run(Status status, long index, byte[] context) {
                if (status.isOk()) answer(read, applied().size());
                else refuse(read);
            }
        });
    }

    void change(String member, String to) {
        var peer = Words.peer(member);
        try {
            if (to.equals("voter")) node.addPeer(peer, this::endChange);
            else if (to.equals("learner")) node.addLearners(List.of(peer), this::endChange);
            else if (node.getCurrentConf().contains(peer)) node.removePeer(peer, this::endChange);
            else node.removeLearners(List.of(peer), this::endChange);
        } catch (IllegalArgumentException invalidForTheseMembers) {
            refuse("change");
        }
    }

    void changeVoters(List<String> add, List<String> remove) {
        var members = node.getCurrentConf();
        add.forEach(member -> members.addPeer(Words.peer(member)));
        remove.forEach(member -> members.removePeer(Words.peer(member)));
        if (members.isValid()) node.changePeers(members, this::endChange);
        else refuse("change");
    }

    private void endChange(Status status) {
        if (!status.isOk()) refuse("change");
    }

    void transfer(String member) {
        if (!node.transferLeadershipTo(Words.peer(member)).isOk()) refuse("transfer");
    }

    void compact() {
        node.snapshot(null);
    }

    // The calls of other servers

    Object respond(String sender, Object request) {
        var reply = new CompletableFuture<>();
        var context = OneThread.stub(RpcContext.class, Map.of("sendResponse", arguments -> reply.complete(arguments[0])));
        var response = handle(request, new RpcRequestClosure(context));
        return response != null ? response : reply;
    }

    private Message handle(Object request, RpcRequestClosure done) {
        if (request instanceof AppendEntriesRequest m) return node.handleAppendEntriesRequest(m, done);
        if (request instanceof InstallSnapshotRequest m) return node.handleInstallSnapshot(m, done);
        if (request instanceof TimeoutNowRequest m) return node.handleTimeoutNowRequest(m, done);
        if (request instanceof ReadIndexRequest m) return new ReadIndexRequestProcessor(null).processRequest0(node, m, done);
        return new RequestVoteRequestProcessor(null).processRequest0(node, (RequestVoteRequest) request, done);
    }

    Json describe(Object request) {
        return Words.request(request);
    }

    Json describeReply(Object request, Object reply) {
        var described = Words.response(request, reply);
        // The answer to an empty request does not wait for the disk, and no leader counts it as an acknowledgement.
        boolean isEmpty = request instanceof AppendEntriesRequest append && append.getEntriesCount() == 0;
        return isEmpty && hasPendingWrites() && described.containsKey("index") ? described.with("index", 0) : described;
    }

    // A pending write is an event that waits for the library's disk thread.

    void written(Object event) {
        ((Runnable) event).run();
    }

    void failed(List<Object> events) {
        disk.log.isFailing = true;
        events.forEach(this::written);
        disk.log.isFailing = false;
    }

    DiskState diskState() {
        return disk.state(machine.snapshot);
    }

    // The state

    Json state() {
        var role = switch (node.getNodeState()) {
            case STATE_LEADER, STATE_TRANSFERRING -> "leader";
            case STATE_CANDIDATE -> "candidate";
            default -> "follower";
        };
        // The ballot box does not learn of an installed snapshot.
        long commit = Math.max(Fields.<BallotBox>get(node, "ballotBox").getLastCommittedIndex(), applied().size());
        ConfigurationEntry conf = Fields.get(node, "conf");
        var members = Words.configuration(
                conf.getConf().getPeers(), conf.getOldConf().getPeers(), conf.getConf().getLearners());
        var vote = Words.vote(Fields.get(node, "votedId"));
        return Json.state(Fields.get(node, "currTerm"), vote, role, commit, log().getLastLogIndex())
                .with("configuration", members);
    }

    Json entry(long index, long prevTerm) {
        if (index <= machine.snapshot.size()) return machine.snapshot.get((int) index - 1);
        return Words.entry(log().getEntry(index), prevTerm);
    }

    List<Json> applied() {
        return machine.entriesUpTo(Fields.<FSMCaller>get(node, "fsmCaller").getLastAppliedIndex());
    }

    LogManager log() {
        return Fields.get(node, "logManager");
    }
}
