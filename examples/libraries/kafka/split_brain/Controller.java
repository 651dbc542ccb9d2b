import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Function;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.errors.DuplicateVoterException;

/** A stock controller process on the loopback interface. */
final class Controller {
    private static final String HOST = "127.0.0.1";
    private static final int ATTEMPTS = 8;

    /** The long timeouts leave time to pause processes. Without idle records, only the scenario uses up offsets. */
    private static final String PROPERTIES = """
            process.roles=controller
            node.id=%d
            listeners=CONTROLLER://%s
            controller.listener.names=CONTROLLER
            log.dirs=%s
            controller.quorum.bootstrap.servers=%s,%s,%s
            controller.quorum.fetch.timeout.ms=12000
            controller.quorum.election.timeout.ms=6000
            controller.quorum.request.timeout.ms=8000
            controller.quorum.retry.backoff.ms=500
            metadata.max.idle.interval.ms=0
            """;

    final int id;
    final Process process;
    private final Path data;

    /** Formats the disk with these further arguments of kafka-storage, and starts the process. */
    Controller(Path folder, int id, String... format) throws IOException {
        this.id = id;
        data = folder.resolve("data" + id);
        var text = PROPERTIES.formatted(id, address(id), data, address(1), address(2), address(3));
        var properties = Files.writeString(folder.resolve(id + ".properties"), text).toString();
        var arguments = new ArrayList<>(List.of("format", "--config", properties));
        arguments.addAll(List.of(format));
        kafka.tools.StorageTool.execute(arguments.toArray(String[]::new), new PrintStream(OutputStream.nullOutputStream()));
        process = new ProcessBuilder(
                "java", "-Xmx200m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
                "-cp", System.getProperty("java.class.path"), "kafka.Kafka", properties)
                .redirectErrorStream(true).redirectOutput(folder.resolve(id + ".log").toFile()).start();
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroyForcibly));
    }

    static String address(int id) {
        return HOST + ":" + port(id);
    }

    private static int port(int id) {
        return 29410 + id;
    }

    boolean follows(Controller leader) {
        return contains("quorum-state", "\"leaderId\":" + leader.id + ",");
    }

    boolean hasLogged(String name) {
        return contains("00000000000000000000.log", name);
    }

    private boolean contains(String file, String text) {
        try {
            return Files.readString(data.resolve("__cluster_metadata-0").resolve(file), StandardCharsets.ISO_8859_1).contains(text);
        } catch (IOException notYetWritten) {
            return false;
        }
    }

    Admin connect() {
        return Admin.create(Map.of(
                "bootstrap.controllers", address(id), "default.api.timeout.ms", "30000", "retry.backoff.ms", "1000"));
    }

    /** Repeats a request until it is acknowledged. */
    <T> T ask(Function<Admin, Future<T>> request) throws Exception {
        for (int attempt = 1; ; attempt++) {
            var admin = connect();
            try {
                return request.apply(admin).get();
            } catch (ExecutionException failure) {
                if (failure.getCause() instanceof DuplicateVoterException) return null; // an earlier attempt has worked
                if (attempt == ATTEMPTS) throw failure;
                Thread.sleep(3_000);
            } finally {
                admin.close(Duration.ZERO);
            }
        }
    }

    void addVoter(Controller voter) throws Exception {
        var meta = new Properties();
        meta.load(new StringReader(Files.readString(voter.data.resolve("meta.properties"))));
        var endpoints = Set.of(new RaftVoterEndpoint("CONTROLLER", HOST, port(voter.id)));
        ask(admin -> admin.addRaftVoter(voter.id, Uuid.fromString(meta.getProperty("directory.id")), endpoints).all());
    }

    List<Integer> voters() throws Exception {
        var quorum = ask(admin -> admin.describeMetadataQuorum().quorumInfo());
        return quorum.voters().stream().map(QuorumInfo.ReplicaState::replicaId).sorted().toList();
    }

    public String toString() {
        return String.valueOf(id);
    }
}
