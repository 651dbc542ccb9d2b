// An adapter for `raftproof judge lockstep`. Change the places marked LIBRARY.
//
//     mvn -q
//     raftproof judge lockstep --adapter "java -cp target/classes:target/dependency/* Adapter" --check-adapter
//     raftproof judge lockstep --adapter "java -cp target/classes:target/dependency/* Adapter"

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.annotations.SerializedName;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Scanner;

public final class Adapter {
    record Request(@SerializedName("do") String kind, List<String> servers, List<String> spares, int server,
            String value, int message, @SerializedName("crash_after") Integer crashAfter) {}

    static final class Server implements Raft.Io {
        final int id;
        Raft raft; // null after a crash
        Raft.Durable disk = new Raft.Durable(0, 0, List.of());
        List<Raft.Entry> reported = List.of(); // the log as raftproof knows it
        final List<Raft.Message> outbox = new ArrayList<>();
        int effectsLeft = Integer.MAX_VALUE; // writes and messages until the crash
        boolean lostWrite;

        Server(int id) {
            this.id = id;
        }

        // LIBRARY: create a server from its disk alone.
        void start(int size) {
            raft = new Raft(id, size, disk, this);
        }

        // LIBRARY: its storage. Copy the data: the disk must not share memory with the server.
        @Override
        public void save(Raft.Durable state) {
            lostWrite = --effectsLeft < 0;
            if (!lostWrite) disk = new Raft.Durable(state.term(), state.vote(), List.copyOf(state.log()));
        }

        // LIBRARY: its transport. Copy the message if the library changes it later.
        @Override
        public void send(Raft.Message message) {
            if (--effectsLeft >= 0) outbox.add(message);
        }
    }

    private final List<Server> servers = new ArrayList<>();
    // By id. A delivered message stays, because it may be delivered again.
    private final List<Raft.Message> messages = new ArrayList<>();

    private Object begin(Request request) {
        if (request.spares != null) return Map.of("unsupported", "no membership changes");
        servers.clear();
        messages.clear();
        var steps = new ArrayList<>();
        for (String name : request.servers) {
            var server = new Server(Integer.parseInt(name));
            server.start(request.servers.size());
            servers.add(server);
            steps.add(step(server, "start", 0));
        }
        var header = Map.of("format", "raftproof/trace/1", "servers", request.servers, "network", "duplicating");
        return Map.of("peer", "tiny Raft in Java", "header", header, "can", List.of("crash_after"), "steps", steps);
    }

    private Object respond(Request request) {
        String event = request.kind;
        if (event.equals("begin")) return begin(request);
        int id = event.equals("deliver") ? messages.get(request.message).to() : request.server;
        Server server = servers.get(id - 1);
        int commit = server.raft == null ? 0 : server.raft.commit;
        server.effectsLeft = request.crashAfter == null ? Integer.MAX_VALUE : request.crashAfter;
        server.lostWrite = false;
        switch (request.kind) { // LIBRARY: give it the input, and let it finish all its work.
            case "timeout" -> server.raft.timeout();
            case "heartbeat" -> server.raft.heartbeat();
            case "propose" -> server.raft.propose(request.value);
            case "deliver" -> {
                server.raft.receive(messages.get(request.message));
                event = "receive";
            }
            case "restart" -> {
                server.start(servers.size());
                event = "start";
            }
            case "crash" -> {
                server.raft = null;
                return Map.of("steps", List.of());
            }
            default -> {
                return Map.of("unsupported", "unknown request");
            }
        }
        if (server.lostWrite && server.outbox.isEmpty()) { // No other server has seen this step: only the disk counts.
            server.start(servers.size());
            server.raft.commit = commit;
            event = "other";
        }
        Object step = step(server, event, request.message);
        if (request.crashAfter != null) server.raft = null;
        return Map.of("steps", List.of(step));
    }

    // LIBRARY: read the state and the log of the running server.
    private Object step(Server server, String event, int received) {
        Raft raft = server.raft;
        List<Raft.Entry> log = raft.log, old = server.reported;
        var state = new HashMap<String, Object>(Map.of("term", raft.term, "commit", raft.commit, "last", log.size()));
        state.put("vote", name(raft.vote));
        state.put("role", raft.role.name().toLowerCase(Locale.ROOT));
        var step = new HashMap<String, Object>(Map.of("server", name(server.id), "event", event, "state", state));
        if (event.equals("receive")) step.put("message", messageJson(received));
        if (!log.equals(old)) {
            int keep = 0;
            while (keep < Math.min(log.size(), old.size()) && log.get(keep).equals(old.get(keep))) keep++;
            step.put("log", Map.of("keep", keep, "entries", entriesJson(log.subList(keep, log.size()))));
            server.reported = List.copyOf(log);
        }
        var sends = new ArrayList<>();
        for (Raft.Message message : server.outbox) {
            messages.add(message);
            sends.add(messageJson(messages.size() - 1));
        }
        server.outbox.clear();
        step.put("sends", sends);
        return step;
    }

    // LIBRARY: translate its messages.
    private Object messageJson(int id) {
        Raft.Message m = messages.get(id);
        var out = new HashMap<String, Object>();
        out.putAll(Map.of("id", id, "from", name(m.from()), "to", name(m.to()), "term", m.term()));
        if (m.body() instanceof Raft.RequestVote body) {
            out.putAll(Map.of("type", "RequestVote", "last_index", body.lastIndex(), "last_term", body.lastTerm()));
        } else if (m.body() instanceof Raft.RequestVoteResponse body) {
            out.putAll(Map.of("type", "RequestVoteResponse", "granted", body.granted()));
        } else if (m.body() instanceof Raft.AppendEntries body) {
            out.putAll(Map.of("type", "AppendEntries", "prev_index", body.prevIndex(), "prev_term", body.prevTerm()));
            out.putAll(Map.of("entries", entriesJson(body.entries()), "commit", body.commit()));
        } else if (m.body() instanceof Raft.AppendEntriesResponse body) {
            out.putAll(Map.of("type", "AppendEntriesResponse", "success", body.success(), "index", body.index()));
        }
        return out;
    }

    private static Object entriesJson(List<Raft.Entry> entries) {
        return entries.stream().map(entry -> Map.of("term", entry.term(), "data", entry.data())).toList();
    }

    private static String name(int id) {
        return id == 0 ? null : String.valueOf(id);
    }

    public static void main(String[] arguments) {
        PrintStream out = System.out;
        System.setOut(System.err); // Log lines of the library must not mix with the responses.
        Gson gson = new GsonBuilder().serializeNulls().create();
        var adapter = new Adapter();
        for (var in = new Scanner(System.in); in.hasNextLine();) {
            Request request = gson.fromJson(in.nextLine(), Request.class);
            try {
                out.println(gson.toJson(adapter.respond(request)));
            } catch (RuntimeException | AssertionError failure) {
                out.println(gson.toJson(Map.of("error", failure.toString())));
            }
        }
    }
}
