import com.google.gson.*;
import java.io.*;
import java.nio.file.*;
import java.util.*;
import java.util.function.BiFunction;

/** The lockstep protocol (docs/guides/lockstep.md) for any library. With --compact, servers take snapshots. */
final class Cluster {
    record Library(String name, String network, String configurationFrom, BiFunction<Cluster, String, Server> server) {}

    record Request(
            List<String> servers, List<String> spares, String server, String value, String member, String to,
            int message) {}

    /** A message as the judge sees it and as the library does. The sender's log has the entries of a snapshot. */
    record Envelope(Json shown, Object message, List<Json> senderLog) {}

    final Map<String, Server> servers = new LinkedHashMap<>();
    final List<Envelope> messages = new ArrayList<>();
    final List<Json> steps = new ArrayList<>();
    final boolean compacts;
    List<String> founders;
    Path folder;
    private final Library library;

    Cluster(Library library, String[] arguments) {
        this.library = library;
        compacts = List.of(arguments).contains("--compact");
    }

    void serve() throws Exception {
        var gson = new GsonBuilder().serializeNulls().create();
        var input = new BufferedReader(new InputStreamReader(System.in));
        var output = System.out;
        System.setOut(System.err);
        for (String line; (line = input.readLine()) != null; steps.clear()) {
            var request = JsonParser.parseString(line).getAsJsonObject();
            Json response;
            try {
                response = execute(request.get("do").getAsString(), gson.fromJson(request, Request.class));
            } catch (Exception failure) {
                failure.printStackTrace();
                response = Json.of("error", failure.toString());
            }
            output.println(gson.toJson(response));
        }
        clear();
        System.exit(0);
    }

    private Json execute(String action, Request request) throws Exception {
        var server = servers.get(request.server());
        switch (action) {
            case "begin" -> {
                return begin(request);
            }
            case "deliver" -> {
                var envelope = messages.get(request.message());
                servers.get(envelope.shown().get("to")).deliver(envelope);
            }
            case "timeout" -> server.step("timeout", server::timeout);
            case "heartbeat" -> server.step("heartbeat", server::heartbeat);
            case "propose" -> server.step("propose", () -> server.propose(request.value()));
            case "change" -> server.step("propose", () -> server.change(request.member(), request.to()));
            case "crash" -> server.crash();
            case "restart" -> server.boot();
            // Only tests send the other requests.
            case "view" -> server.step("other", () -> server.view(request.servers()));
            case "applied" -> {
                return Json.of("applied", server.applied);
            }
            default -> {
                return Json.of("unsupported", action);
            }
        }
        return Json.of("steps", steps);
    }

    private Json begin(Request request) throws Exception {
        clear();
        folder = Files.createTempDirectory("raft-peer");
        founders = request.servers();
        var names = new ArrayList<>(founders);
        names.addAll(Objects.requireNonNullElse(request.spares(), List.of()));
        names.forEach(name -> servers.put(name, library.server().apply(this, name)));
        for (var server : servers.values()) server.boot();
        var header = Json.of("format", "raftproof/trace/1", "servers", founders)
                .with("network", library.network(), "configuration_from", library.configurationFrom());
        return Json.of("peer", library.name(), "header", header, "steps", steps);
    }

    private void clear() throws Exception {
        if (folder == null) return;
        for (var server : servers.values()) server.crash();
        servers.clear();
        messages.clear();
        try (var files = Files.walk(folder)) {
            for (var file : files.sorted(Comparator.reverseOrder()).toList()) Files.delete(file);
        }
    }
}
