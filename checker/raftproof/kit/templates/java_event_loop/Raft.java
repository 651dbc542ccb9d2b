// A tiny Raft (Figure 2 of the paper), with five timers and remote calls. Replace it with your library.

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.*;
import java.util.concurrent.*;

final class Raft {
    enum Role { FOLLOWER, CANDIDATE, LEADER }

    record Entry(long term, String data) {}

    record Durable(long term, String vote, List<Entry> log) {}

    record RequestVote(long term, int lastIndex, long lastTerm) {}

    record AppendEntries(long term, int prevIndex, long prevTerm, List<Entry> entries, int commit) {}

    record Reply(long term, boolean ok, int commit) {}

    /** The disk and the network. `save` returns after the fsync, and the future of `call` fails if no reply arrives. */
    interface Io {
        void save(Durable state);

        CompletableFuture<Reply> call(String peer, Object request);

        void committed(String data); // answers the client of a write
    }

    private static final int ELECTION_TIMEOUT_MS = 150; // at random, up to twice as long
    private static final int HEARTBEAT_MS = 50;
    private static final int REPLICATION_DELAY_MS = 20; // lets several writes share a call
    private static final int RETRY_DELAY_MS = 30;
    private static final int APPLY_DELAY_MS = 15;

    long term;
    String vote;
    Role role = Role.FOLLOWER;
    int commit;
    final List<Entry> log;
    final List<Entry> applied = new ArrayList<>();

    private final String id;
    private final List<String> peers;
    private final Io io;
    private final int batch;
    /** All code of a server runs in this executor. */
    private final ScheduledExecutorService executor = Executors.newSingleThreadScheduledExecutor();
    private final Map<String, Future<?>> timers = new HashMap<>();
    private final Set<String> votes = new HashSet<>();
    private final Map<String, Integer> next = new HashMap<>(), match = new HashMap<>();

    Raft(String id, List<String> peers, Durable saved, Io io, int batch) {
        this.id = id;
        this.peers = peers;
        this.io = io;
        this.batch = batch;
        term = saved.term();
        vote = saved.vote();
        log = new ArrayList<>(saved.log());
        executor.execute(this::resetElectionTimer);
    }

    /** Appends a write. The result says whether it was accepted: only a leader accepts writes. */
    CompletableFuture<Boolean> propose(String data) {
        return CompletableFuture.supplyAsync(() -> appendWrite(data), executor);
    }

    /** Returns the reply to a call. */
    CompletableFuture<Reply> handle(String sender, Object request) {
        return CompletableFuture.supplyAsync(() -> {
            boolean ok = request instanceof RequestVote ballot ? grantsVote(sender, ballot) : appends((AppendEntries) request);
            return new Reply(term, ok, commit);
        }, executor);
    }

    private void setTimer(String name, Future<?> timer) {
        var old = timers.put(name, timer);
        if (old != null) old.cancel(false);
    }

    // Elections

    private void resetElectionTimer() {
        int timeout = ThreadLocalRandom.current().nextInt(ELECTION_TIMEOUT_MS, 2 * ELECTION_TIMEOUT_MS);
        setTimer("election", executor.schedule(this::campaign, timeout, MILLISECONDS));
    }

    private void campaign() {
        resetElectionTimer();
        if (role == Role.LEADER) return;
        role = Role.CANDIDATE;
        term++;
        vote = id;
        votes.clear();
        save();
        peers.forEach(this::requestVote);
        countVote(id);
    }

    private void requestVote(String peer) {
        var request = new RequestVote(term, log.size(), termAt(log.size()));
        io.call(peer, request).exceptionally(failure -> new Reply(request.term(), false, 0)).thenAcceptAsync(reply -> {
            adoptTerm(reply.term());
            if (reply.ok() && role == Role.CANDIDATE && term == request.term()) countVote(peer);
        }, executor);
    }

    private void countVote(String voter) {
        votes.add(voter);
        if (2 * votes.size() <= peers.size() + 1) return;
        role = Role.LEADER;
        match.put(id, 0);
        for (var peer : peers) {
            match.put(peer, 0);
            next.put(peer, log.size() + 1);
        }
        setTimer("heartbeat", executor.scheduleAtFixedRate(this::replicateToAll, 0, HEARTBEAT_MS, MILLISECONDS));
    }

    private void adoptTerm(long newer) {
        if (newer <= term) return;
        role = Role.FOLLOWER;
        term = newer;
        vote = null;
        save();
    }

    // The leader

    private boolean appendWrite(String data) {
        if (role != Role.LEADER) return false;
        log.add(new Entry(term, data));
        save();
        countMatch(id, log.size());
        setTimer("replication", executor.schedule(this::replicateToAll, REPLICATION_DELAY_MS, MILLISECONDS));
        return true;
    }

    private void replicateToAll() {
        peers.forEach(peer -> replicate(peer, 1));
    }

    private void replicate(String peer, int retries) {
        if (role != Role.LEADER) return;
        int previous = next.get(peer) - 1;
        var entries = List.copyOf(log.subList(previous, Math.min(log.size(), previous + batch)));
        var request = new AppendEntries(term, previous, termAt(previous), entries, commit);
        io.call(peer, request).whenCompleteAsync((reply, failure) -> {
            if (failure == null) {
                handleAcknowledgement(peer, request, reply);
            } else if (!entries.isEmpty() && retries > 0) {
                executor.schedule(() -> replicate(peer, retries - 1), RETRY_DELAY_MS, MILLISECONDS);
            }
        }, executor);
    }

    private void handleAcknowledgement(String peer, AppendEntries request, Reply reply) {
        adoptTerm(reply.term());
        if (role != Role.LEADER || term != request.term()) return;
        if (reply.ok()) {
            countMatch(peer, request.prevIndex() + request.entries().size());
        } else if (reply.commit() + 1 < next.get(peer)) {
            next.put(peer, reply.commit() + 1);
            replicate(peer, 1);
        }
    }

    private void countMatch(String server, int index) {
        next.put(server, match.merge(server, index, Math::max) + 1);
        int replicated = match.values().stream().sorted().toList().get(peers.size() / 2);
        if (termAt(replicated) == term) commitUpTo(replicated);
    }

    // Followers

    private boolean grantsVote(String candidate, RequestVote request) {
        adoptTerm(request.term());
        long ownTerm = termAt(log.size());
        boolean isUpToDate = request.lastTerm() > ownTerm || (request.lastTerm() == ownTerm && request.lastIndex() >= log.size());
        if (request.term() < term || !isUpToDate || (vote != null && !vote.equals(candidate))) return false;
        vote = candidate;
        save();
        resetElectionTimer();
        return true;
    }

    private boolean appends(AppendEntries request) {
        adoptTerm(request.term());
        if (request.term() < term) return false;
        role = Role.FOLLOWER;
        resetElectionTimer();
        int index = request.prevIndex();
        if (termAt(index) != request.prevTerm()) return false;
        for (var entry : request.entries()) {
            if (termAt(++index) == entry.term()) continue;
            log.subList(index - 1, log.size()).clear();
            log.add(entry);
        }
        save();
        commitUpTo(Math.min(request.commit(), index));
        return true;
    }

    // The log and the state machine

    private void commitUpTo(int index) {
        if (index <= commit) return;
        commit = index;
        executor.schedule(() -> apply(index), APPLY_DELAY_MS, MILLISECONDS);
    }

    private void apply(int last) {
        while (applied.size() < last) {
            var entry = log.get(applied.size());
            applied.add(entry);
            if (role == Role.LEADER) io.committed(entry.data());
        }
    }

    private void save() {
        io.save(new Durable(term, vote, List.copyOf(log)));
    }

    private long termAt(int index) {
        return index == 0 ? 0 : index <= log.size() ? log.get(index - 1).term() : -1;
    }
}
