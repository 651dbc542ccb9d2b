import java.util.*;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.raft.*;
import org.apache.kafka.raft.errors.NotLeaderException;
import org.apache.kafka.server.common.KRaftVersion;

/** A server with Kafka's KafkaRaftClient. The adapter is its network, and only lets time pass for its own timers. */
final class Adapter extends Server implements NetworkChannel {
    record Call(String caller, RaftRequest.Outbound request) {}

    record Reply(RaftRequest.Outbound request, ApiMessage data) {
        /** After a restart of the caller, this only fills the queue of the node that has crashed. */
        void complete() {
            request.completion.complete(new RaftResponse.Inbound(request.correlationId(), data, request.destination()));
        }
    }

    private static final int TICK_MS = 250;
    /** A leader answers a fetch within 500 ms, and the timeouts that start an election last from 1 to 2 seconds. */
    private static final Cluster.Clock CLOCK = new Cluster.Clock(2, 4, 8, 0);
    private static final List<String> CAN = List.of(
            "applied", "batch", "change", "compact", "pre_vote", "transfer", "unreachable", "crash_after",
            "pending_writes", "blocking_writes");
    /** The duties that Kafka meets, and step-down-when-removed, which it neglects only through a bug. */
    private static final List<String> PROMISES = List.of(
            "campaign-at-timeout", "grant-a-free-vote",
            "vote-for-an-unknown-server", "answer-an-old-candidate",
            "step-down-without-a-quorum", "step-down-when-removed", "announce-the-election", "begin-with-a-no-op",
            "commit-in-time");

    private static boolean hasWorkarounds;
    private static boolean commitsOldTerms;
    private static boolean bootstrapsFromFounders;

    private final Disk disk = new Disk(this);
    private final Log log = disk.log;
    private final Random random;
    private final List<Reply> slowReplies = new ArrayList<>();
    private final List<RaftRequest.Outbound> waitingCalls = new ArrayList<>();
    private Node node;
    private int calls;
    /** The part of the present tick that has passed while writes lingered. */
    private int lingeredMs;

    public static void main(String[] arguments) throws Exception {
        for (var option : arguments) {
            switch (option) {
                case "--workarounds" -> hasWorkarounds = true;
                case "--commit-old-terms" -> commitsOldTerms = true;
                case "--bootstrap-founders" -> bootstrapsFromFounders = true;
                default -> throw new IllegalArgumentException(
                        "unknown option " + option + ": expected --workarounds, --bootstrap-founders or --commit-old-terms");
            }
        }
        var library = new Cluster.Library("Kafka 4.1.1", "unordered", "appended", CAN, Adapter::new);
        new Cluster(library.withClock(CLOCK)).serve();
    }

    Adapter(Cluster cluster, String name) {
        super(cluster, name);
        // With similar seeds, Random would begin with similar numbers.
        random = new Random(new SplittableRandom(cluster.begun.seed() * 31 + Members.id(name)).nextLong());
    }

    List<String> promises() {
        return PROMISES;
    }

    void start() throws Exception {
        var bootstrapServers = new ArrayList<>(bootstrapsFromFounders ? cluster.founders : cluster.servers.keySet());
        if (bootstrapServers.size() > 1) bootstrapServers.remove(name);
        if (hasWorkarounds) Workarounds.disguiseVote(disk);
        node = new Node(name, bootstrapServers, this, log, disk, random);
        if (hasWorkarounds) Workarounds.attachToLeader(node.quorum);
    }

    void crash() throws Exception {
        disk.crash();
        waitingCalls.clear();
        lingeredMs = 0;
        slowReplies.clear();
        node = null;
    }

    void tick() {
        slowReplies.forEach(Reply::complete);
        slowReplies.clear();
        node.time.sleep(Math.max(0, TICK_MS - lingeredMs));
        lingeredMs = 0;
    }

    void propose(String value) {
        try {
            long offset = node.client.prepareAppend(node.quorum.epoch(), List.of(value));
            node.machine.writes.add(new Machine.Write(node.quorum.epoch(), offset, () -> acknowledge(value)));
            node.client.schedulePreparedAppend();
            node.time.sleep(QuorumConfig.DEFAULT_QUORUM_LINGER_MS);
            lingeredMs += QuorumConfig.DEFAULT_QUORUM_LINGER_MS;
        } catch (NotLeaderException refusal) {
            refuse(value);
        }
    }

    void change(String member, String to) {
        var key = Members.key(member);
        int timeoutMs = QuorumConfig.DEFAULT_QUORUM_REQUEST_TIMEOUT_MS;
        if (to.equals("voter")) {
            handle(RaftUtil.addVoterRequest(Members.CLUSTER_ID, timeoutMs, key, Members.endpoints(member)))
                    .thenAccept(response -> reportChange(((AddRaftVoterResponseData) response).errorCode()));
        } else if (hasWorkarounds && member.equals(name)) { // bugs 6 and 7 need a leader that removes itself
            refuse("change");
        } else {
            handle(RaftUtil.removeVoterRequest(Members.CLUSTER_ID, key))
                    .thenAccept(response -> reportChange(((RemoveRaftVoterResponseData) response).errorCode()));
        }
    }

    /** A leader that resigns chooses its successor by itself. */
    void transfer(String member) {
        if (node.quorum.isLeader()) node.client.resign(node.quorum.epoch());
        else refuse("transfer");
    }

    /** KafkaNetworkChannel ends the calls of a lost connection with this error. */
    void unreachable(String peer) {
        for (var call : waitingCalls) {
            if (!call.destination().host().equals(peer)) continue;
            var api = ApiKeys.forId(call.data().apiKey());
            new Reply(call, RaftUtil.errorResponse(api, Errors.BROKER_NOT_AVAILABLE)).complete();
        }
    }

    void compact() {
        node.machine.saveSnapshot(node.client).ifPresent(log::deleteBeforeSnapshot);
        log.flush(false);
    }

    void receive(Object message) {
        if (hasWorkarounds && Workarounds.mustDrop(node, message)) return;
        if (message instanceof Call call) {
            handle(call.request().data()).thenAccept(data -> {
                var described = Words.response(call.request().data(), data, node.quorum.epoch());
                send(call.caller(), described, new Reply(call.request(), data));
            });
        } else if (message instanceof Reply reply) {
            if (isRefusedFetchWithoutNews(reply.data())) slowReplies.add(reply);
            else reply.complete();
        }
    }

    void settle() throws Exception {
        var reported = disk.saved;
        try {
            pollUntilIdle();
        } catch (RuntimeException fatal) {
            disk.saved = reported; // a step that fails is not reported, so it must leave nothing on the disk
            throw fatal;
        }
    }

    DiskState diskState() {
        return disk.state();
    }

    private void pollUntilIdle() throws Exception {
        int truncations = log.truncations;
        while (node.poll()) {
            if (hasWorkarounds && log.truncations != truncations) Workarounds.reloadVoters(node);
            if (commitsOldTerms && node.quorum.isLeader()) {
                // The planted bug of Figure 8: the leader takes all entries for those of its own term.
                Fields.set(node.quorum.leaderStateOrThrow(), "epochStartOffset", 0L);
            }
        }
    }

    Json state() {
        // The high watermark of the QuorumState would go back: a new leader has none until its first commit.
        long commit = Math.max(log.highWatermark().offset(), log.startOffset());
        var quorum = node.quorum;
        var vote = Words.vote(name, quorum.leaderId(), quorum.votedKey());
        return Json.state(quorum.epoch(), vote, Words.role(quorum), commit, log.endOffset().offset())
                .with("configuration", Words.configuration(node.controlRecords.lastVoterSet()));
    }

    Json entry(long index, long prevTerm) {
        return log.entry(index);
    }

    List<Json> applied() {
        return node.machine.entries;
    }

    private void reportChange(short error) {
        if (error != Errors.NONE.code()) refuse("change");
    }

    private CompletableFuture<ApiMessage> handle(ApiMessage data) {
        if (data instanceof ApiVersionsRequestData) return CompletableFuture.completedFuture(supportedVersions());
        var request = new RaftRequest.Inbound(
                Members.LISTENER, 0, data.highestSupportedVersion(), data, node.time.milliseconds());
        node.client.handle(request);
        return request.completion.thenApply(RaftMessage::data);
    }

    /** A leader asks a new voter for its versions. The server around the KafkaRaftClient answers that. */
    private static ApiMessage supportedVersions() {
        var response = new ApiVersionsResponseData();
        response.supportedFeatures().add(new ApiVersionsResponseData.SupportedFeatureKey()
                .setName(KRaftVersion.FEATURE_NAME)
                .setMinVersion(Members.KRAFT_VERSIONS.min())
                .setMaxVersion(Members.KRAFT_VERSIONS.max()));
        return response;
    }

    /**
     * Kafka repeats such a fetch at once, so only the network's latency limits the messages while there is no leader.
     * These replies therefore take until the next tick.
     */
    private boolean isRefusedFetchWithoutNews(ApiMessage response) {
        return Words.refusalOfFetch(response).filter(named -> {
            var known = node.quorum.leaderAndEpoch();
            if (named.epoch() != known.epoch()) return named.epoch() < known.epoch();
            return named.leaderId().isEmpty() || named.equals(known);
        }).isPresent();
    }

    // The interface NetworkChannel

    public int newCorrelationId() {
        return calls++;
    }

    public void send(RaftRequest.Outbound request) {
        waitingCalls.removeIf(call -> call.completion.isDone());
        waitingCalls.add(request);
        send(request.destination().host(), Words.request(request.data(), node.quorum.epoch()), new Call(name, request));
    }

    public ListenerName listenerName() {
        return Members.LISTENER;
    }
}
