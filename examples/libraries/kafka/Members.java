import java.net.InetSocketAddress;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.feature.SupportedVersionRange;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.raft.*;

/** The identities of the servers. A server's name is both its node id and its host name. */
final class Members {
    static final String CLUSTER_ID = "cluster";
    static final ListenerName LISTENER = new ListenerName("CONTROLLER");
    static final SupportedVersionRange KRAFT_VERSIONS = new SupportedVersionRange((short) 0, (short) 1);

    static int id(String name) {
        return Integer.parseInt(name);
    }

    static Uuid directory(String name) {
        return new Uuid(1, id(name));
    }

    static ReplicaKey key(String name) {
        return ReplicaKey.of(id(name), directory(name));
    }

    static InetSocketAddress address(String name) {
        return InetSocketAddress.createUnresolved(name, 9093);
    }

    static Endpoints endpoints(String name) {
        return Endpoints.fromInetSocketAddresses(Map.of(LISTENER, address(name)));
    }

    static VoterSet voters(List<String> names) {
        var voters = new HashMap<Integer, VoterSet.VoterNode>();
        for (var name : names) voters.put(id(name), VoterSet.VoterNode.of(key(name), endpoints(name), KRAFT_VERSIONS));
        return VoterSet.fromMap(voters);
    }
}
