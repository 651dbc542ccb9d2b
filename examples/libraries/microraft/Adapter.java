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
import java.util.concurrent.*;
import java.util.function.Consumer;

/** A MicroRaft node. The adapter is its executor, transport, clock and state machine. */
final class Adapter extends Server implements RaftNodeExecutor, Transport, StateMachine {
    record Endpoint(String getId) implements RaftEndpoint {}

    private record Timer(Instant deadline, Runnable task) {}

    private static final String NO_OP = "no-op";
    private static final String READ = "read ";
    private static final int BACKOFF_ROUNDS_OF_A_HEARTBEAT = 4;
    private static final Duration TICK = Duration.ofMillis(500);
    /** By default, heartbeats are 2 s apart, and a follower looks every 2 s whether its leader has been silent for 10 s. */
    private static final Cluster.Clock CLOCK = new Cluster.Clock(4, 20, 25, 0.5);

    private static final List<String> CAN = List.of(
            "applied", "batch", "change", "learners", "compact", "read", "lease_free_reads", "transfer", "pre_vote",
            "hears_leader", "tick", "crash_after", "pending_writes", "blocking_writes");

    private static Throwable logged;

    private RaftNodeImpl node;
    private final Disk disk = new Disk(this);
    private final Queue<Runnable> tasks = new ArrayDeque<>();
    /** With ticks, timers fire at their deadlines. Otherwise, the adapter fires the newest timer of a class. */
    private final Queue<Timer> deadlines = new PriorityQueue<>(Comparator.comparing(Timer::deadline));
    private final Map<Class<?>, Runnable> timers = new HashMap<>();
    /** The lambdas with which the library repeats a transfer or a request for a snapshot. */
    private final List<Runnable> retries = new ArrayList<>();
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
        var library = new Cluster.Library("MicroRaft 0.9", "duplicating", "appended", CAN, Adapter::new)
                .withOption("appendEntriesRequestBatchSize", 1000, 1)
                .withOption("transferSnapshotsFromFollowers", 1, 0);
        new Cluster(library.withClock(CLOCK)).serve();
    }

    Adapter(Cluster cluster, String name) {
        super(cluster, name);
    }

    void start() throws Exception {
        InstantSource clock = () -> now;
        var builder = RaftNode.newBuilder().setGroupId("group").setConfig(config()).setStore(disk);
        builder.setRandom(new Random(Objects.hash(cluster.begun.seed(), name, now)));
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

    private RaftConfig config() {
        int batch = cluster.begun.batch();
        return RaftConfig.newBuilder()
                .setAppendEntriesRequestBatchSize(batch > 0 ? batch : (int) cluster.option("appendEntriesRequestBatchSize"))
                .setTransferSnapshotsFromFollowersEnabled(cluster.option("transferSnapshotsFromFollowers") == 1)
                .setCommitCountToTakeSnapshot(200) // with the next one, the size of the log's array
                .setMaxPendingLogEntryCount(100)
                .build();
    }

    /** A node terminates at a failed write, halfway through its step. Nobody sees that step, so it counts as a stop. */
    void execute(Cluster.Request request) throws Exception {
        var undo = disk.undo();
        super.execute(request);
        if (hasDiskError && node.getStatus() == RaftNodeStatus.TERMINATED) {
            undo.run();
            throw new IllegalStateException("the node has terminated after a disk error");
        }
    }

    void crash() {
        disk.crash();
        tasks.clear();
        deadlines.clear();
        logged = null;
        timers.clear();
        retries.clear();
        machine.clear();
        node = null;
    }

    void tick() {
        var end = now.plus(TICK);
        while (!deadlines.isEmpty() && !deadlines.peek().deadline().isAfter(end) && !hasCrashed()) {
            if (hasOutput()) show("other"); // each timer is a step of its own
            now = deadlines.peek().deadline();
            run(deadlines.remove().task());
            settle();
        }
        now = end;
    }

    void timeout() {
        expireLease();
        if (node.state().role() == RaftRole.CANDIDATE) fire(LeaderElectionTimeoutTask.class);
        else if (node.state().preCandidateState() != null) fire(PreVoteTimeoutTask.class);
        else fire(HeartbeatTask.class);
    }

    void heartbeat() {
        tasks.addAll(retries);
        retries.clear();
        if (!isLeader()) return;
        for (int i = 0; i < BACKOFF_ROUNDS_OF_A_HEARTBEAT; i++) fire(LeaderBackoffResetTask.class);
        fire(HeartbeatTask.class);
    }

    /** The duties that the library meets, or neglects only through a known bug. */
    List<String> promises() {
        var duties = new ArrayList<>(List.of(
                "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum",
                "keep-campaigning", "vote-for-an-unknown-server", "adopt-a-newer-term",
                "answer-an-old-leader", "answer-an-old-candidate", "send-heartbeats", "keep-leading",
                "step-down-when-removed", "follow-the-leader", "follow-an-unknown-leader", "acknowledge-all-entries",
                "announce-the-election", "begin-with-a-no-op", "back-off", "replicate-in-time", "commit-in-time",
                "send-entries-at-once", "send-commits-at-once", "send-committed-changes-at-once", "append-writes",
                "pipeline-writes", "accept-a-change", "serve-reads", "time-out", "wait-after-a-heartbeat"));
        if (!cluster.begun.ticks()) duties.add("grant-a-free-vote"); // a lease outlasts even the server's own campaign
        return duties;
    }

    void propose(String value) {
        report(value, node.replicate(value), () -> acknowledge(value));
    }

    void transfer(String member) {
        report("transfer", node.transferLeadership(new Endpoint(member)), () -> {});
    }

    private void report(String request, CompletableFuture<?> result, Runnable onSuccess) {
        result.whenComplete((value, failure) -> {
            if (failure == null) onSuccess.run();
            else refuse(request);
        });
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
        report("change", result, () -> {});
        settle();
        peer.wasRemoved |= removes && !result.isCompletedExceptionally();
    }

    void receive(Object message) {
        boolean isVoteRequest = message instanceof PreVoteRequest || message instanceof VoteRequest;
        if (isVoteRequest && !isLeader() && !hearsLeader && !cluster.begun.ticks()) expireLease();
        node.handle((RaftMessage) message);
    }

    void compact() {
        node.takeSnapshot();
    }

    void read(String read) {
        report(read, node.query(READ + read, QueryPolicy.LINEARIZABLE, Optional.empty(), Optional.empty()), () -> {});
    }

    void settle() {
        while (!tasks.isEmpty()) run(tasks.remove());
        var failure = logged;
        logged = null;
        // After a disk error, the judge would take a failure for a stop, although the library may run on.
        if (failure != null && !hasDiskError) throw new IllegalStateException(failure);
        if (!disk.isFlushed() && !hasPendingWrites()) beginWrite(disk);
    }

    void store(Object unflushed) {
        disk.writeBack();
    }

    void failed(List<Object> unflushed) {
        failLaterWrite(); // only then does the library learn of the error
    }

    DiskState diskState() {
        return disk.state();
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
        var log = node.state().log();
        var entry = log.getLogEntry(index);
        return entry == null ? Words.entries(log.snapshotEntry()).get((int) index - 1) : Words.entry(entry);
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

    private boolean isLeader() {
        return node.state().role() == RaftRole.LEADER;
    }

    private void expireLease() {
        now = now.plusSeconds(node.getConfig().getLeaderHeartbeatTimeoutSecs());
    }

    private void fire(Class<?> timer) {
        if (timers.containsKey(timer)) run(timers.remove(timer));
    }

    /** The library's own executor also goes on after an exception. */
    private void run(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException failure) {
            logged = failure;
        }
    }

    // The interfaces of the library

    public void execute(Runnable task) {
        tasks.add(task);
    }

    public void submit(Runnable task) {
        tasks.add(task);
    }

    public void schedule(Runnable task, long delay, TimeUnit unit) {
        if (cluster.begun.ticks()) deadlines.add(new Timer(now.plusNanos(unit.toNanos(delay)), task));
        else if (task.getClass().isSynthetic()) retries.add(task);
        else timers.put(task.getClass(), task);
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
