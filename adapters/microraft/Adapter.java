import io.microraft.*;
import io.microraft.executor.RaftNodeExecutor;
import io.microraft.impl.RaftNodeImpl;
import io.microraft.impl.task.*;
import io.microraft.model.message.*;
import io.microraft.statemachine.StateMachine;
import io.microraft.transport.Transport;
import java.time.*;
import java.util.*;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** A MicroRaft node. The adapter is its executor, transport, clock and state machine. */
final class Adapter extends Server implements RaftNodeExecutor, Transport, StateMachine {
    record Endpoint(String getId) implements RaftEndpoint {}

    private static final String NO_OP = "no-op";
    private static final int BACKOFF_ROUNDS_OF_A_HEARTBEAT = 4;
    private static final RaftConfig CONFIG = RaftConfig.newBuilder()
            .setLeaderHeartbeatPeriodSecs(1)
            .setAppendEntriesRequestBatchSize(1)
            .setTransferSnapshotsFromFollowersEnabled(false)
            .build();

    private final Disk disk = new Disk(() -> show("start"));
    private final Queue<Runnable> tasks = new ArrayDeque<>();
    private final Map<Class<?>, Runnable> timers = new HashMap<>();
    private Instant now = Instant.EPOCH;
    private RaftNodeImpl node;
    private boolean wasRemoved;

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "error");
        new Cluster(new Cluster.Library("MicroRaft 0.9", "duplicating", "appended", Adapter::new), arguments).serve();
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

    void propose(String value) {
        node.replicate(value);
    }

    void change(String member, String to) {
        var mode = switch (to) {
            case "voter" -> MembershipChangeMode.ADD_OR_PROMOTE_TO_FOLLOWER;
            case "learner" -> MembershipChangeMode.ADD_LEARNER;
            default -> MembershipChangeMode.REMOVE_MEMBER;
        };
        var peer = (Adapter) cluster.servers.get(member);
        boolean removes = mode == MembershipChangeMode.REMOVE_MEMBER;
        if (peer.wasRemoved && !removes) return; // a removed node terminates for good
        var result = node.changeMembership(new Endpoint(member), mode, node.getCommittedMembers().getLogIndex());
        settle();
        peer.wasRemoved |= removes && !result.isCompletedExceptionally();
    }

    void receive(Object message) {
        if (!isLeader() && (message instanceof PreVoteRequest || message instanceof VoteRequest)) expireLease();
        node.handle((RaftMessage) message);
    }

    void compact() {
        node.takeSnapshot();
    }

    void settle() {
        while (!tasks.isEmpty()) tasks.remove().run();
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
        return entry == null ? null : Words.entry(entry);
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
        send(Objects.requireNonNull(Words.name(to)), Words.message(message), message);
    }

    public boolean isReachable(RaftEndpoint endpoint) {
        return true;
    }

    public Object runOperation(long index, Object value) {
        if (!value.equals(NO_OP)) applied += value + " ";
        return value;
    }

    public void takeSnapshot(long index, Consumer<Object> chunks) {
        chunks.accept(applied);
    }

    public void installSnapshot(long index, List<Object> chunks) {
        applied = (String) chunks.get(0);
    }

    public Object getNewTermOperation() {
        return NO_OP;
    }
}
