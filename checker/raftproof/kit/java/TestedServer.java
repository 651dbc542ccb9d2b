import java.util.List;

/** A server with what our own tests need: two more requests, and snapshots without a request. */
abstract class TestedServer extends Server {
    private static final int COMMITS_BETWEEN_SNAPSHOTS = 3;

    /** The option --compact. */
    static boolean compacts;

    /** The state machine: the values that the library has applied, each followed by a space. */
    String applied = "";

    private long compacted;

    TestedServer(Cluster cluster, String name) {
        super(cluster, name);
    }

    static void serve(Cluster.Library library, String[] arguments) throws Exception {
        compacts = List.of(arguments).contains("--compact");
        new Cluster(library).serve();
    }

    /** Tells a library with a failure detector which servers it can reach. */
    void view(List<String> reachable) {}

    @Override
    Json respond(Cluster.Request request) {
        if (request.action().equals("applied")) return Json.of("applied", applied);
        if (!request.action().equals("view")) return super.respond(request);
        try {
            return Json.of("steps", stepsOf(() -> step("other", () -> view(request.servers()))));
        } catch (Throwable failure) {
            return Failures.describe(failure);
        }
    }

    @Override
    void step(String event, Input input) throws Exception {
        super.step(event, input);
        if (compacts && state().number("commit") >= compacted + COMMITS_BETWEEN_SNAPSHOTS) {
            compacted = state().number("commit");
            super.step("other", this::compact);
        }
    }
}
