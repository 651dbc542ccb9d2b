import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import java.util.function.Predicate;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;

/**
 * Lets two of five voters acknowledge a write. The only faults are SIGSTOP and SIGCONT.
 *
 * With --control, the first leader gets no uncommitted records, so it truncates nothing. Two voters then elect nobody.
 */
public final class SplitBrain {
    private static final int RECORDS = 30;
    private static final int ELECTION_SECONDS = 90;
    private static final List<Controller> ALL = new ArrayList<>();

    public static void main(String[] arguments) throws Exception {
        boolean isControl = List.of(arguments).contains("--control");
        start(Path.of(arguments[0]));
        var first = leaderOf(ALL);
        var others = those(controller -> controller != first);
        say("Controller %s leads the voters %s, and 4 and 5 observe.", first, first.voters());

        var client = first.connect();
        write(client, "before", 1).get();
        signal("STOP", others);
        Thread.sleep(2_500); // the waiting fetches expire
        if (!isControl) write(client, "uncommitted", RECORDS);
        Thread.sleep(6_000);
        client.close(Duration.ZERO);
        say("Uncommitted records are in the logs of %s.", holders("uncommitted"));

        signal("STOP", List.of(first));
        signal("CONT", others);
        var second = leaderOf(others);
        for (var observer : ALL.subList(3, 5)) second.addVoter(observer);
        signal("CONT", List.of(first));
        leaderOf(ALL);
        second.ask(admin -> write(admin, "padding", 2 * RECORDS)); // beyond the truncated offsets
        Thread.sleep(8_000);
        say("Controller %s leads the voters %s, and %s have its log.", second, second.voters(), holders("padding"));

        var majority = those(controller -> controller == second || controller.id > 3);
        var minority = those(controller -> !majority.contains(controller));
        signal("STOP", minority);
        Thread.sleep(2_500);
        second.ask(admin -> write(admin, "majority", 1));
        say("Controller %s acknowledges a write that %s have.", second, holders("majority"));

        signal("STOP", majority);
        signal("CONT", minority);
        var usurper = awaitLeader(minority, ELECTION_SECONDS);
        if (usurper.isPresent()) writeAndReunite(usurper.get(), majority);
        else say("NO SPLIT BRAIN: %s elect no leader in %d s.", minority, ELECTION_SECONDS);
        System.exit(usurper.isEmpty() == isControl ? 0 : 1);
    }

    private static void start(Path folder) throws Exception {
        var cluster = "--cluster-id=" + Uuid.randomUuid();
        var voters = new StringJoiner(",");
        for (int id = 1; id <= 3; id++) voters.add(id + "@" + Controller.address(id) + ":" + Uuid.randomUuid());
        for (int id = 1; id <= 3; id++) ALL.add(new Controller(folder, id, cluster, "--initial-controllers=" + voters));
        leaderOf(ALL);
        for (int id = 4; id <= 5; id++) ALL.add(new Controller(folder, id, cluster, "--no-initial-controllers"));
        leaderOf(ALL);
        Thread.sleep(15_000); // all controllers register
    }

    private static void writeAndReunite(Controller usurper, List<Controller> majority) throws Exception {
        usurper.ask(admin -> write(admin, "minority", 1));
        say("SPLIT BRAIN: %s counts the voters %s, and acknowledges a write that only %s have.",
                usurper, usurper.voters(), holders("minority"));
        signal("CONT", majority);
        Thread.sleep(30_000);
        say("Reunited: %s have the minority's write, %s have the majority's, and %s have died.",
                holders("minority"), holders("majority"), those(controller -> !controller.process.isAlive()));
    }

    /** Writes records whose names can be found in a log file. */
    private static Future<Void> write(Admin admin, String name, int records) {
        var set = new AlterConfigOp(new ConfigEntry("interval.ms", "5000"), AlterConfigOp.OpType.SET);
        var changes = new HashMap<ConfigResource, Collection<AlterConfigOp>>();
        for (int i = 0; i < records; i++) changes.put(new ConfigResource(ConfigResource.Type.CLIENT_METRICS, name + i), List.of(set));
        return admin.incrementalAlterConfigs(changes).all();
    }

    private static Controller leaderOf(List<Controller> group) throws InterruptedException {
        return awaitLeader(group, 4 * ELECTION_SECONDS).orElseThrow(() -> new IllegalStateException("no leader among " + group));
    }

    private static Optional<Controller> awaitLeader(List<Controller> group, int seconds) throws InterruptedException {
        for (int second = 0; second < seconds; second++) {
            for (var leader : group) {
                if (group.stream().allMatch(controller -> controller.follows(leader))) return Optional.of(leader);
            }
            Thread.sleep(1_000);
        }
        return Optional.empty();
    }

    private static void signal(String name, List<Controller> group) throws Exception {
        for (var controller : group) new ProcessBuilder("sh", "-c", "kill -" + name + " " + controller.process.pid()).start().waitFor();
        say("  SIG%s to %s", name, group);
    }

    private static List<Controller> holders(String name) {
        return those(controller -> controller.hasLogged(name));
    }

    private static List<Controller> those(Predicate<Controller> condition) {
        return ALL.stream().filter(condition).toList();
    }

    private static void say(String format, Object... values) {
        System.out.println(format.formatted(values));
    }
}
