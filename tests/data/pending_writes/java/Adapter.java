import java.util.*;

/** No Raft: each proposal appends an entry in term 1, and its write commits it. */
public final class Adapter extends Server {
    private final List<Json> disk = new ArrayList<>();
    private List<Json> memory;
    private long commit;

    public static void main(String[] arguments) throws Exception {
        var can = List.of("pending_writes");
        new Cluster(new Cluster.Library("probe", "duplicating", "applied", can, List.of(), Adapter::new)).serve();
    }

    Adapter(Cluster cluster, String name) {
        super(cluster, name);
    }

    void start() {
        memory = new ArrayList<>(disk);
        commit = 0;
    }

    void propose(String value) {
        memory.add(Json.entry(1, value));
        beginWrite(memory.size());
    }

    void store(Object index) {
        disk.add(memory.get((int) index - 1));
    }

    void written(Object index) {
        commit = (int) index;
    }

    DiskState diskState() {
        return new DiskState(Math.min(1, disk.size()), null, disk);
    }

    Json state() {
        return Json.state(Math.min(1, memory.size()), null, "follower", commit, memory.size());
    }

    Json entry(long index, long prevTerm) {
        return memory.get((int) index - 1);
    }

    void crash() {}

    void timeout() {}

    void heartbeat() {}

    void receive(Object message) {}
}
