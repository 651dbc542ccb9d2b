import java.lang.reflect.Constructor;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.memory.MemoryPool;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.utils.*;
import org.apache.kafka.raft.*;
import org.apache.kafka.raft.internals.*;

/** A KafkaRaftClient from its start to its crash, with a simulated clock and without a thread. */
final class Node {
    private static final QuorumConfig CONFIG = new QuorumConfig(new AbstractConfig(QuorumConfig.CONFIG_DEF, Map.of()));
    private static final boolean FOLLOWERS_ALWAYS_FLUSH = true; // as in a controller
    private static final long START_MS = 1_000; // a leader takes the time 0 for "has never fetched"
    private static final int BUFFER_BYTES = 1_024;

    /** Kafka asks for 8 MB for each batch, but it enlarges a buffer that is too small. */
    private static final MemoryPool SMALL_BUFFERS = new BatchMemoryPool(1, BUFFER_BYTES) {
        public ByteBuffer tryAllocate(int size) {
            return ByteBuffer.allocate(BUFFER_BYTES);
        }

        public void release(ByteBuffer buffer) {}
    };

    final MockTime time = new MockTime(0, START_MS, 0);
    final Machine machine = new Machine();
    final KafkaRaftClient<String> client;
    final QuorumState quorum;
    final KRaftControlRecordStateMachine controlRecords;
    private final MockMessageQueue queue = new MockMessageQueue();

    Node(String name, List<String> bootstrapServers, NetworkChannel channel, Log log, QuorumStateStore store,
            Random random) throws ReflectiveOperationException {
        client = constructorForTests().newInstance(
                OptionalInt.of(Members.id(name)), Members.directory(name), new StringSerde(), channel, queue, log,
                SMALL_BUFFERS, time, new MockExpirationService(time), KafkaRaftClient.MAX_FETCH_WAIT_MS,
                FOLLOWERS_ALWAYS_FLUSH, Members.CLUSTER_ID, bootstrapServers.stream().map(Members::address).toList(),
                Members.endpoints(name), Members.KRAFT_VERSIONS, new LogContext(), random, CONFIG);
        client.register(machine);
        client.initialize(Map.of(), store, new Metrics(time), ignoresStaticVoters -> {});
        quorum = Fields.get(client, "quorum");
        controlRecords = Fields.get(client, "partitionState");
    }

    /** Runs the loop of Kafka's thread once. Returns whether the thread would continue without waiting. */
    boolean poll() {
        boolean hasMessage = !queue.isEmpty();
        var before = Fields.get(quorum, "state");
        client.poll();
        boolean mustResign = quorum.maybeLeaderState().filter(LeaderState::isResignRequested).isPresent();
        return hasMessage || queue.wakeupRequested() || mustResign || before != Fields.get(quorum, "state");
    }

    /** Unlike the public constructor, this one takes the message queue and the random numbers. */
    @SuppressWarnings("unchecked")
    private static Constructor<KafkaRaftClient<String>> constructorForTests() {
        var constructors = List.of(KafkaRaftClient.class.getDeclaredConstructors());
        var longest = Collections.max(constructors, Comparator.comparing(Constructor::getParameterCount));
        longest.setAccessible(true);
        return (Constructor<KafkaRaftClient<String>>) longest;
    }
}
