import java.util.*;

/**
 * A server of a library, with its disk and its state machine. The object outlives crashes.
 * An exception means that the library has failed.
 *
 * If the library sets its own timers on executors, extend EventLoopServer instead.
 */
abstract class Server {
    final Cluster cluster;
    /** "1", "2" and so on. */
    final String name;
    /** For the present message: whether the server has heard from a leader recently. */
    boolean hearsLeader;

    Server(Cluster cluster, String name) {
        this.cluster = cluster;
        this.name = name;
    }

    // The calls into the library

    /** Starts from the disk alone. If the library begins an election at once, call show("start") before that. */
    abstract void start() throws Exception;

    /** Drops all but the disk. */
    abstract void crash() throws Exception;

    /** Lets the election timer expire. If the library owns its timers, define only {@link #tick} instead. */
    void timeout() throws Exception {}

    /** Lets one heartbeat interval pass. Define both this method and {@link #timeout}, or neither. */
    void heartbeat() throws Exception {}

    abstract void propose(String value) throws Exception;

    abstract void receive(Object message) throws Exception;

    /** Follows each input. Runs the queued work of the library until there is none. */
    void settle() throws Exception {}

    abstract Json state();

    /** Returns an entry of the log. It may return null for a compacted one. */
    abstract Json entry(long index, long prevTerm);

    /**
     * Returns the duties that the library fulfils, such as "forward-writes"; docs/reference/guards.md lists
     * them. The kit asks once for each run, before {@link #start}, so the result may depend on the run's options.
     */
    List<String> promises() {
        return List.of();
    }

    /** Returns whether an option of this run makes reads rely on a lease. The run then lacks "lease_free_reads". */
    boolean hasLeaseReads() {
        return false;
    }

    /** Returns the requests for which the library has no feature, such as "crash" without a disk, with the reasons. */
    Map<String, String> unsupported() {
        return Map.of();
    }

    // Optional: each needs the capability of its name.

    /** Returns all entries that the state machine has got. */
    List<Json> applied() {
        return List.of();
    }

    /** Makes a server a "voter" or a "learner", or "removed". */
    void change(String member, String to) throws Exception {}

    /** Adds and removes several voters at once, by joint consensus. */
    void changeVoters(List<String> add, List<String> remove) throws Exception {}

    /** Replaces the applied entries by a snapshot. */
    void compact() throws Exception {}

    /** Begins a linearizable read, which ends with {@link #answer}. This needs "applied". */
    void read(String read) throws Exception {}

    void transfer(String member) throws Exception {}

    /** The connection to a peer has failed. An EventLoopServer needs no code for this. */
    void unreachable(String peer) throws Exception {}

    /** The capability "check_quorum": no quorum has answered for an election timeout. */
    void checkQuorum() throws Exception {}

    /** With begun.laggingApply(), applies the oldest committed entry that is waiting. This needs "applied". */
    void apply() throws Exception {}

    /**
     * Lets one tick pass. This needs {@link Cluster.Library#withClock}. A server without timeout and heartbeat gets
     * ticks in every run, and the kit declares "tick" and "own_timers" for it. Others get them with begun.ticks().
     */
    void tick() throws Exception {}

    // The capability "pending_writes", for a library whose writes complete later. Pass each to beginWrite.

    /** What would survive a crash now. The log begins at index 1. */
    record DiskState(long term, String vote, List<Json> log) {}

    /** Puts a write on the disk, and does not tell the library. */
    void store(Object write) throws Exception {}

    /** Tells the library that a write is on the disk. */
    void written(Object write) throws Exception {}

    /** Tells the library that these writes have failed. An exception stops the server. */
    void failed(List<Object> writes) throws Exception {
        throw new java.io.IOException("a write has failed, and the server stops");
    }

    DiskState diskState() {
        return reportedDisk;
    }

    // The calls out of the library

    /** Begins a write that completes later: the kit passes it to {@link #store}, and then to {@link #written}. */
    final void beginWrite(Object write) {
        writes.add(write);
    }

    /** With "crash_after", call this before each write to the disk. If it is false, the server has crashed. */
    final boolean mayWrite() {
        hasLostWrite |= --effectsLeft < 0;
        return effectsLeft >= 0;
    }

    /** With "blocking_writes", call this before each write for which the library waits. If true, give it an error. */
    final boolean writeFails() {
        return goodWrites >= 0 && goodWrites-- == 0;
    }

    /** Lets one of the next three blocking writes fail, so that a step with several writes can fail in the middle. */
    final void failLaterWrite() {
        goodWrites = Math.floorMod(cluster.begun.seed(), 3);
    }

    final boolean hasPendingWrites() {
        return !writes.isEmpty();
    }

    /** Sends a message. Nothing may change it later: it can be delivered many times. */
    final void send(String to, Json described, Object message) {
        if (--effectsLeft >= 0) outbox.add(new Cluster.Envelope(described.with("from", name, "to", to), message, log));
    }

    /** Answers a read from a state machine that has this number of entries. */
    final void answer(String read, long applied) {
        if (effectsLeft >= 0) answers.add(Json.of("read", read, "applied", applied));
    }

    /**
     * Reports that the library has promised a client that its write is committed, and not merely accepted.
     * The data of the write's entry must contain the value.
     */
    final void acknowledge(String value) {
        if (effectsLeft >= 0) acknowledged.add(value);
    }

    /**
     * Reports that the library has refused a client's request, now or after it had accepted the request at first.
     *
     * @param request the name of a read, the value of a write, "change" for a membership change, or "transfer"
     */
    final void refuse(String request) {
        if (effectsLeft >= 0) refused.add(request);
    }

    // The rest turns requests into steps.

    interface Input {
        void run() throws Exception;
    }

    private static final Set<String> IN_EVERY_ADAPTER =
            Set.of("restart", "crash", "deliver", "timeout", "heartbeat", "propose", "sync", "complete", "fail");
    private static final Set<String> TIMER_REQUESTS = Set.of("timeout", "heartbeat");
    private static final Set<String> QUIET_EVENTS = Set.of("timeout", "heartbeat", "propose", "other");

    private List<Json> steps = new ArrayList<>();
    private final List<Cluster.Envelope> outbox = new ArrayList<>();
    private final List<Json> answers = new ArrayList<>();
    private final List<String> refused = new ArrayList<>();
    private final List<String> acknowledged = new ArrayList<>();
    private final List<Object> writes = new ArrayList<>(); // pending, the oldest first
    private int stored; // how many of them are on the disk
    private int goodWrites = -1; // how many blocking writes will succeed before one fails
    /** Whether the request "fail" has come since the last start. */
    boolean hasDiskError;
    private Cluster.Envelope received;
    private String read;
    /** The fields "timer" and "failed_call" of the next step. */
    Json cause = Json.of();
    private int effectsLeft = Integer.MAX_VALUE;
    private boolean hasLostWrite, isUp, isStarting;

    // What raftproof knows of the server
    Json shown;
    List<Json> lastSent = List.of();
    List<Json> machine = List.of();
    private List<Json> log = List.of();
    private DiskState reportedDisk = new DiskState(0, null, List.of());

    Json respond(Cluster.Request request) {
        var reason = unsupported().get(request.action());
        if (reason != null) return Json.of("unsupported", reason);
        if (cluster.hasOnlyTicks && TIMER_REQUESTS.contains(request.action())) {
            return Json.of("unsupported", "the library's own timers run, driven by tick");
        }
        if (!IN_EVERY_ADAPTER.contains(request.action()) && !cluster.can.contains(request.action())) {
            return Json.of("unsupported", "this adapter does not know " + request.action());
        }
        try {
            return Json.of("steps", stepsOf(() -> take(request)));
        } catch (Throwable failure) {
            return Failures.describe(failure);
        }
    }

    /** Returns whether a subclass overrides a method without parameters. */
    final boolean defines(String methodName) {
        for (Class<?> type = getClass(); type != Server.class; type = type.getSuperclass()) {
            for (var method : type.getDeclaredMethods()) {
                if (method.getName().equals(methodName) && method.getParameterCount() == 0) return true;
            }
        }
        return false;
    }

    final List<Json> firstSteps() throws Exception {
        return stepsOf(this::boot);
    }

    final List<Json> stepsOf(Input input) throws Exception {
        steps = new ArrayList<>();
        input.run();
        return steps;
    }

    void stop() throws Exception {
        if (isUp) {
            effectsLeft = 0; // a library that flushes as it closes must not save anything
            crash();
        }
        isUp = false;
        acknowledged.clear();
        refused.clear(); // a library may fail its requests as it shuts down, but a crash tells no client
        outbox.clear(); // after a failure
        answers.clear();
        writes.clear();
        stored = 0;
        goodWrites = -1;
        hasDiskError = false;
    }

    /** Stops a server that is no longer needed. If it has failed before, it may fail again. */
    final void discard() {
        try {
            stop();
        } catch (Throwable failure) {
            failure.printStackTrace();
        }
    }

    private void boot() throws Exception {
        stop();
        isUp = isStarting = true;
        step("other", () -> {
            startLibrary();
            if (isStarting) show("start");
        });
    }

    void startLibrary() throws Exception {
        start();
    }

    private void take(Cluster.Request request) throws Exception {
        hearsLeader = request.hearsLeader();
        effectsLeft = Objects.requireNonNullElse(request.crashAfter(), Integer.MAX_VALUE);
        hasLostWrite = false;
        read = request.read();
        received = request.action().equals("deliver") ? cluster.message(request.message()) : null;
        execute(request);
        received = null;
        if (request.crashAfter() != null) stop();
    }

    void execute(Cluster.Request request) throws Exception {
        switch (request.action()) {
            case "restart" -> boot();
            case "crash" -> stop();
            case "deliver" -> step("receive", () -> receive(received.message()));
            case "timeout" -> step("timeout", this::timeout);
            case "heartbeat" -> step("heartbeat", this::heartbeat);
            case "propose" -> step("propose", () -> propose(request.value()));
            case "change" -> step("propose", () -> change(request.member(), request.to()));
            case "change_voters" -> step("propose", () -> changeVoters(request.add(), request.remove()));
            case "compact" -> step("compact", this::compact);
            case "read" -> step("read", () -> read(read));
            case "transfer" -> step("transfer", () -> transfer(request.member()));
            case "check_quorum" -> step("check_quorum", this::checkQuorum);
            case "unreachable" -> step("other", () -> unreachable(request.member()));
            case "apply" -> step("other", this::apply);
            case "tick" -> step("other", this::tick);
            case "sync" -> step("sync", () -> store(writes.get(stored++)));
            case "complete" -> step("complete", this::completeWrite);
            case "fail" -> step("fail", this::failWrites);
        }
    }

    /** Returns the messages that the present step has sent so far. */
    final List<Json> sent() {
        return outbox.stream().map(Cluster.Envelope::shown).toList();
    }

    /** Returns whether the present step has sent, answered, refused or begun to write anything. */
    final boolean hasOutput() {
        boolean hasWrites = !writes.isEmpty() && !cluster.begun.pendingWrites();
        return hasWrites || !outbox.isEmpty() || !answers.isEmpty() || !refused.isEmpty() || !acknowledged.isEmpty();
    }

    /** Returns whether a simulated crash has cut the present request short. */
    final boolean hasCrashed() {
        return hasLostWrite || effectsLeft < 0;
    }

    private void completeWrite() throws Exception {
        if (stored == 0) store(writes.get(stored++));
        stored--;
        written(writes.remove(0));
    }

    private void failWrites() throws Exception {
        var all = List.copyOf(writes);
        writes.clear();
        hasDiskError = true;
        if (all.isEmpty()) failLaterWrite();
        else failed(all);
    }

    void step(String event, Input input) throws Exception {
        input.run();
        settle();
        // In a run without pending writes, each is part of the step that has begun it.
        while (!writes.isEmpty() && !cluster.begun.pendingWrites() && mayWrite()) {
            completeWrite();
            settle();
        }
        show(event);
    }

    /** Reports all that has happened since the last step. */
    final void show(String event) {
        var state = state();
        if (event.equals("start")) machine = List.of();
        var newLog = wholeLog(state.number("last"));
        var newMachine = List.copyOf(applied());
        // For the judge, a spare server knows no members until its log has a change.
        if (!cluster.founders.contains(name) && newLog.stream().noneMatch(logged -> logged.containsKey("configuration"))) {
            state.remove("configuration");
        }
        var effects = Json.of("log", change(log, newLog), "applied", change(machine, newMachine), "read", read)
                .with("sends", outbox.isEmpty() ? null : outbox.stream().map(cluster::register).toList())
                .with("answers", answers.isEmpty() ? null : List.copyOf(answers))
                .with("refused", refused.isEmpty() ? null : List.copyOf(refused))
                .with("acknowledged", acknowledged.isEmpty() ? null : List.copyOf(acknowledged))
                .with("message", received == null ? null : received.shown())
                .with("failed_call", cause.get("failed_call"));
        if (cluster.begun.pendingWrites()) {
            effects.with("disk", diskChange(), "pending", writes.isEmpty() ? null : writes.size());
        }
        effects.values().removeIf(Objects::isNull);
        if (!effects.isEmpty() || !state.equals(shown) || !QUIET_EVENTS.contains(event)) {
            effects.putAll(cause);
            if (hasLostWrite && outbox.isEmpty() && acknowledged.isEmpty()) effects.put("lost_write", true);
            steps.add(effects.with("server", name, "event", event, "state", state));
        }
        shown = state;
        lastSent = sent();
        log = newLog;
        machine = newMachine;
        isStarting = false;
        cause = Json.of();
        received = null;
        read = null;
        outbox.clear();
        answers.clear();
        acknowledged.clear();
        refused.clear();
    }

    private Json diskChange() {
        var before = reportedDisk;
        var now = diskState();
        reportedDisk = new DiskState(now.term(), now.vote(), List.copyOf(now.log()));
        if (reportedDisk.equals(before)) return null;
        return Json.of("term", now.term(), "vote", now.vote(), "log", change(before.log(), reportedDisk.log()));
    }

    private static Json change(List<Json> before, List<Json> after) {
        int keep = Arrays.mismatch(before.toArray(), after.toArray());
        return keep < 0 ? null : Json.of("keep", keep, "entries", after.subList(keep, after.size()));
    }

    /** Returns the log with its compacted entries: those that were committed here, or came in a snapshot. */
    private List<Json> wholeLog(long last) {
        var entries = new ArrayList<Json>();
        for (int i = 0; i < last; i++) {
            var entry = entry(i + 1, i == 0 ? 0 : entries.get(i - 1).number("term"));
            boolean isInstalled = received != null && i >= shown.number("commit");
            entries.add(entry != null ? entry : (isInstalled ? received.senderLog() : log).get(i));
        }
        return entries;
    }
}
