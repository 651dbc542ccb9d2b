import java.util.*;

/** A server of a library and its disk. This class turns its inputs into the steps of a trace. */
abstract class Server {
    interface Input {
        void run() throws Exception;
    }

    private static final int COMMITS_BETWEEN_SNAPSHOTS = 3;

    final Cluster cluster;
    final String name;
    /** The state machine: the values that the library has applied, each followed by a space. */
    String applied;

    private List<Json> log = List.of();
    private final List<Json> sends = new ArrayList<>();
    private Cluster.Envelope received;
    private Json shown;
    private long compacted;

    Server(Cluster cluster, String name) {
        this.cluster = cluster;
        this.name = name;
    }

    /** Starts from the disk. Must call show("start") after reading it, and before any election. */
    abstract void start() throws Exception;

    abstract void crash() throws Exception;

    abstract void timeout() throws Exception;

    abstract void heartbeat() throws Exception;

    abstract void propose(String value) throws Exception;

    abstract void change(String member, String to) throws Exception;

    abstract void receive(Object message) throws Exception;

    abstract void compact() throws Exception;

    /** Runs the queued work of the library until there is none. */
    abstract void settle() throws Exception;

    abstract Json state();

    /** Returns an entry of the log, null if it was compacted. */
    abstract Json entry(long index, long prevTerm);

    /** Tells a library with a failure detector which servers it can reach. */
    void view(List<String> reachable) {}

    final void boot() throws Exception {
        applied = "";
        step("other", this::start);
    }

    final void deliver(Cluster.Envelope envelope) throws Exception {
        received = envelope;
        step("receive", () -> receive(envelope.message()));
    }

    final void step(String event, Input input) throws Exception {
        input.run();
        settle();
        show(event);
        if (cluster.compacts && shown.number("commit") >= compacted + COMMITS_BETWEEN_SNAPSHOTS) {
            compacted = shown.number("commit");
            step("other", this::compact);
        }
    }

    final void send(String to, Json described, Object message) {
        sends.add(described.with("from", name, "to", to, "id", cluster.messages.size()));
        cluster.messages.add(new Cluster.Envelope(described, message, log));
    }

    final void show(String event) {
        var state = state();
        var now = wholeLog(state.number("last"));
        // For the judge, a spare server knows no members until its log has a change.
        if (!cluster.founders.contains(name) && now.stream().noneMatch(entry -> entry.containsKey("configuration"))) {
            state.remove("configuration");
        }
        var step = Json.of("server", name, "event", event, "state", state, "sends", List.copyOf(sends));
        int keep = Arrays.mismatch(log.toArray(), now.toArray());
        if (keep >= 0) step.put("log", Json.of("keep", keep, "entries", now.subList(keep, now.size())));
        if (received != null) step.put("message", received.shown());
        boolean hasEffect = keep >= 0 || !sends.isEmpty() || !state.equals(shown);
        if (hasEffect || received != null || event.equals("start")) cluster.steps.add(step);
        log = now;
        shown = state;
        received = null;
        sends.clear();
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
