// A translation of ../stub_python/stub.py.

import java.util.*;

public final class Stub extends Server {
    private final List<Json> savedLog = new ArrayList<>();
    private List<Json> entries;
    private int savedTerm, term, commit, appliedIndex, starts;

    public static void main(String[] arguments) throws Exception {
        var can = List.of("lease_free_reads", "crash_after", "pre_vote", "batch", "hears_leader", "learners", "applied", "change",
                "change_voters", "compact", "read", "transfer", "check_quorum", "apply", "tick", "pending_writes",
                "unreachable");
        var library = new Cluster.Library("stub", "fifo", "appended", can, Stub::new)
                .withOption("limit", 1L << 40, 1)
                .withOption("offset", 7, 0, -1)
                .withClock(new Cluster.Clock(1, 5, 9, 0.25));
        new Cluster(library).serve();
    }

    Stub(Cluster cluster, String name) {
        super(cluster, name);
    }

    List<String> promises() {
        var promises = new ArrayList<String>();
        if (cluster.begun.preVote()) promises.add("append-or-refuse-writes");
        if (cluster.option("offset") == 0) promises.add("forward-writes");
        return promises;
    }

    void crash() {
        entries = null;
        if (mayWrite()) savedTerm = 9;
        refuse("change");
    }

    void read(String read) {
        if (read.equals("r13")) refuse(read);
        else answer(read, appliedIndex);
    }

    void start() {
        term = savedTerm;
        entries = new ArrayList<>(savedLog);
        commit = appliedIndex = 0;
        starts++;
    }

    void record(String data, Object... members) {
        entries.add(Json.entry(1, data).with("configuration", members.length == 0 ? null : Json.of(members)));
        beginWrite(entries.size());
    }

    void timeout() {
        refuse("transfer");
        refuse("change");
        term++;
        if (mayWrite()) savedTerm = term;
        record("timeout");
    }

    void propose(String value) {
        var begun = cluster.begun;
        switch (value) {
            case "panic" -> throw new IllegalStateException("the stub stops");
            case "refuse" -> refuse(value);
            case "send and refuse" -> {
                heartbeat();
                refuse(value);
            }
            case "starts" -> record(String.valueOf(starts));
            case "setup" -> record("%s %s %s %s %s".formatted(
                    begun.seed(), begun.preVote(), begun.batch(), cluster.option("limit"), cluster.option("offset")));
            default -> record(value);
        }
    }

    void written(Object index) {
        commit = (int) index;
        if (!cluster.begun.laggingApply()) appliedIndex = commit;
        heartbeat();
    }

    void failed(List<Object> writes) throws Exception {
        if (writes.size() == 1) super.failed(writes);
        entries.subList(entries.size() - writes.size(), entries.size()).clear();
    }

    void heartbeat() { send("2", Json.message("Heartbeat", 1, "commit", commit), commit); }
    void receive(Object message) { record("receive " + message + " " + hearsLeader); }
    void change(String member, String to) { record(to, "voters", List.of("1"), "learners", List.of(member)); }
    void changeVoters(List<String> add, List<String> remove) { record("joint", "voters", add, "outgoing", remove); }
    void compact() { record("compact"); }
    void transfer(String member) { record("transfer " + member); }
    void unreachable(String peer) { record("unreachable " + peer); }
    void checkQuorum() { record("check_quorum"); }
    void tick() { if (cluster.begun.ticks()) record("tick"); }
    void apply() { appliedIndex = Math.min(appliedIndex + 1, commit); }
    void store(Object index) { savedLog.add(entries.get((int) index - 1)); }
    String voteIn(int someTerm) { return someTerm > 0 ? name : null; }
    DiskState diskState() { return new DiskState(savedTerm, voteIn(savedTerm), savedLog); }
    Json state() { return Json.state(term, voteIn(term), "follower", commit, entries.size()); }
    Json entry(long index, long prevTerm) { return entries.get((int) index - 1); }
    List<Json> applied() { return entries.subList(0, appliedIndex); }
}
