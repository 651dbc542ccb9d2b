import io.microraft.*;
import io.microraft.executor.RaftNodeExecutor;
import io.microraft.impl.RaftNodeImpl;
import io.microraft.impl.task.*;
import io.microraft.model.message.*;
import io.microraft.statemachine.StateMachine;
import io.microraft.transport.Transport;
import java.io.*;
import java.time.*;
import java.util.*;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** A MicroRaft node. The adapter is its executor, transport, clock and state machine. */
final class Adapter extends Server implements RaftNodeExecutor, Transport, StateMachine {
    record Endpoint(String getId) implements RaftEndpoint {}

    private static final String NO_OP = "no-op";
    private static final String READ = "read ";
    private static final int BACKOFF_ROUNDS_OF_A_HEARTBEAT = 4;
    private static final RaftConfig CONFIG = RaftConfig.newBuilder()
            .setLeaderHeartbeatPeriodSecs(1)
            .setAppendEntriesRequestBatchSize(1)
            .setCommitCountToTakeSnapshot(200) // with the next one, the size of the log's array
            .setMaxPendingLogEntryCount(100)
            .setTransferSnapshotsFromFollowersEnabled(false)
            .build();

    private static final List<String> CAN =
            List.of("run", "applied", "change", "learners", "compact", "read", "lease_free_reads");
    /** Constants, and the sources of time and of timeouts. For the stored times, see `hashed`. */
    private static final List<String> IGNORED_FIELDS = List.of(
            "Adapter.now", "Adapter.wasRemoved", "RaftNodeImpl.random", "RaftNodeImpl.clock", "RaftNodeImpl.config",
            "RaftNodeImpl.raftNodeReportListener", "RaftNodeImpl.terminalReport");

    private static Throwable logged;

    private RaftNodeImpl node;
    private final Disk disk = new Disk(() -> show("start"));
    private final Queue<Runnable> tasks = new ArrayDeque<>();
    private final Map<Class<?>, Runnable> timers = new HashMap<>();
    private Instant now = Instant.EPOCH.plus(Duration.ofDays(1)); // the library takes the time 0 for "long ago"
    /** The state machine is the list of its entries, and so is a snapshot. */
    private final List<Json> machine = new ArrayList<>();
    private boolean wasRemoved;

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "error");
        // The library catches the exceptions of its tasks, and only logs them.
        System.setErr(new PrintStream(OutputStream.nullOutputStream()) {
            public void println(Object line) {
                if (line instanceof Throwable failure) logged = failure;
            }
        });
        new Cluster(new Cluster.Library("MicroRaft 0.9", "duplicating", "appended", CAN, IGNORED_FIELDS, Adapter::new))
                .serve();
    }

    Adapter(Cluster cluster, String name) {
        super(cluster, name);
    }

    void start() throws Exception {
        InstantSource clock = () -> now;
        var builder = RaftNode.newBuilder().setGroupId("group").setConfig(CONFIG).setStore(disk);
        builder.setExecutor(this).setTransport(this).setStateMachine(this).setClock(clock.withZone(ZoneOffset.UTC));
        if (disk.isEmpty()) {
            builder.setLocalEndpoint(new Endpoint(name));
            builder.setInitialGroupMembers(cluster.founders.stream().<RaftEndpoint>map(Endpoint::new).toList());
        } else {
            builder.setRestoredState(disk.read());
        }
        node = (RaftNodeImpl) builder.build();
        // By default, a node keeps so many entries behind a snapshot that no follower would need it.
        Fields.set(node, "maxLogEntryCountToKeepAfterSnapshot", 1);
        var started = node.start();
        settle();
        started.join();
    }

    void crash() {
        timers.clear();
        machine.clear();
        node = null;
    }

    void timeout() {
        expireLease();
        if (node.state().role() == RaftRole.CANDIDATE) fire(LeaderElectionTimeoutTask.class);
        else if (node.state().preCandidateState() != null) fire(PreVoteTimeoutTask.class);
        else fire(HeartbeatTask.class);
    }

    void heartbeat() {
        if (!isLeader()) return;
        for (int i = 0; i < BACKOFF_ROUNDS_OF_A_HEARTBEAT; i++) fire(LeaderBackoffResetTask.class);
        fire(HeartbeatTask.class);
    }

    /** The duties that the library meets, or neglects only through a known bug. */
    List<String> promises() {
        return List.of(
                "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum",
                "keep-campaigning", "grant-a-free-vote", "vote-for-an-unknown-server", "adopt-a-newer-term",
                "answer-an-old-leader", "answer-an-old-candidate", "send-heartbeats", "keep-leading",
                "step-down-when-removed", "follow-the-leader", "follow-an-unknown-leader", "acknowledge-all-entries",
                "announce-the-election", "begin-with-a-no-op", "back-off", "replicate-in-time", "commit-in-time",
                "send-entries-at-once", "send-commits-at-once", "send-committed-changes-at-once", "append-writes",
                "pipeline-writes", "accept-a-change", "serve-reads");
    }

    void propose(String value) {
        node.replicate(value);
    }

    void change(String member, String to) {
        var mode = switch (to) {
            case "voter" -> MembershipChangeMode.ADD_OR_PROMOTE_TO_FOLLOWER;
            case "learner" -> MembershipChangeMode.ADD_LEARNER;
            default -> MembershipChangeMode.REMOVE_MEMBER;
        };
        // An exploration never adds a removed server again, and its servers must share nothing.
        var peer = cluster.servers.get(name) == this ? (Adapter) cluster.servers.get(member) : this;
        boolean removes = mode == MembershipChangeMode.REMOVE_MEMBER;
        if (peer.name.equals(member) && peer.wasRemoved && !removes) return; // a removed node terminates for good
        var result = node.changeMembership(new Endpoint(member), mode, node.getCommittedMembers().getLogIndex());
        settle();
        peer.wasRemoved |= peer.name.equals(member) && removes && !result.isCompletedExceptionally();
    }

    void receive(Object message) {
        if (!isLeader() && (message instanceof PreVoteRequest || message instanceof VoteRequest)) expireLease();
        node.handle((RaftMessage) message);
    }

    void compact() {
        node.takeSnapshot();
    }

    void read(String read) {
        node.query(READ + read, QueryPolicy.LINEARIZABLE, Optional.empty(), Optional.empty());
    }

    void settle() {
        while (!tasks.isEmpty()) tasks.remove().run();
        var failure = logged;
        logged = null;
        if (failure != null) throw new IllegalStateException(failure);
    }

    Json state() {
        var state = node.state();
        var role = state.role() == RaftRole.LEARNER ? "follower" : state.role().name().toLowerCase(Locale.ROOT);
        var match = new TreeMap<String, Long>();
        if (isLeader()) {
            state.leaderState().getFollowerStates().forEach((to, one) -> match.put(Words.name(to), one.matchIndex()));
        }
        long last = state.log().lastLogOrSnapshotIndex();
        return Json.state(state.term(), Words.name(state.votedEndpoint()), role, state.commitIndex(), last)
                .with("match", match, "configuration", Words.configuration(state.members(), state.votingMembers()));
    }

    Json entry(long index, long prevTerm) {
        var entry = node.state().log().getLogEntry(index);
        return entry == null ? disk.compacted(index) : Words.entry(entry);
    }

    List<Json> applied() {
        addChanges(node.state().lastApplied());
        return machine;
    }

    /** The library applies membership changes by itself. */
    private void addChanges(long last) {
        while (machine.size() < last && entry(machine.size() + 1, 0).containsKey("configuration")) {
            machine.add(entry(machine.size() + 1, 0));
        }
    }

    /** The clock moves only by whole leases, so a time is either now or expired. */
    Object hashed(String field, Object value) {
        return field.endsWith("Timestamp") ? value.equals(now.toEpochMilli()) : value;
    }

    private boolean isLeader() {
        return node.state().role() == RaftRole.LEADER;
    }

    private void expireLease() {
        now = now.plusSeconds(CONFIG.getLeaderHeartbeatTimeoutSecs());
    }

    private void fire(Class<?> timer) {
        if (timers.containsKey(timer)) timers.remove(timer).run();
    }

    // The interfaces of the library

    public void execute(Runnable task) {
        tasks.add(task);
    }

    public void submit(Runnable task) {
        tasks.add(task);
    }

    public void schedule(Runnable task, long delay, TimeUnit unit) {
        timers.put(task.getClass(), task);
    }

    public void send(RaftEndpoint to, RaftMessage message) {
        // A follower that gets a snapshot without knowing its leader responds to null.
        if (to != null) send(Words.name(to), Words.message(message), message);
    }

    public boolean isReachable(RaftEndpoint endpoint) {
        return true;
    }

    public Object runOperation(long index, Object operation) {
        var value = (String) operation;
        if (value.startsWith(READ)) {
            answer(value.substring(READ.length()), applied().size());
        } else {
            addChanges(index - 1);
            machine.add(Json.entry(node.state().log().getLogEntry(index).getTerm(), value));
        }
        return value;
    }

    public void takeSnapshot(long index, Consumer<Object> chunks) {
        addChanges(index);
        chunks.accept(List.copyOf(machine));
    }

    @SuppressWarnings("unchecked")
    public void installSnapshot(long index, List<Object> chunks) {
        machine.clear();
        machine.addAll((List<Json>) chunks.get(0));
    }

    public Object getNewTermOperation() {
        return NO_OP;
    }
}
