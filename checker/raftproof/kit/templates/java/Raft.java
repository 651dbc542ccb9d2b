import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** A tiny Raft (Figure 2 of the paper). Replace it with your library. */
final class Raft {
    enum Role { FOLLOWER, CANDIDATE, LEADER }

    record Entry(int term, String data) {}

    /** The state that survives a crash. Servers count from 1; vote is 0 without a vote. */
    record Durable(int term, int vote, List<Entry> log) {}

    sealed interface Body {}
    record RequestVote(int lastIndex, int lastTerm) implements Body {}
    record RequestVoteResponse(boolean granted) implements Body {}
    record AppendEntries(int prevIndex, int prevTerm, List<Entry> entries, int commit) implements Body {}
    record AppendEntriesResponse(boolean success, int index) implements Body {}
    record Message(int from, int to, int term, Body body) {}

    /** The disk and the network of a server. save returns after the fsync. */
    interface Io {
        void save(Durable state);
        void send(Message message);
        void committed(String data); // answers the client of a write
    }

    Role role = Role.FOLLOWER;
    int term, vote, commit;
    final List<Entry> log;
    private final int id, size;
    private final int batch; // the most entries in a message; 0 is no limit
    private final Io io;
    private final Set<Integer> votes = new HashSet<>();
    private final int[] next, match;

    Raft(int id, int size, int batch, Durable saved, Io io) {
        this.id = id;
        this.size = size;
        this.batch = batch;
        this.io = io;
        term = saved.term;
        vote = saved.vote;
        log = new ArrayList<>(saved.log);
        next = new int[size + 1];
        match = new int[size + 1];
    }

    void timeout() {
        if (role == Role.LEADER) return;
        role = Role.CANDIDATE;
        term++;
        vote = id;
        save();
        for (int to = 1; to <= size; to++) {
            if (to != id) send(to, new RequestVote(log.size(), termAt(log.size())));
        }
        votes.clear();
        countVote(id);
    }

    void heartbeat() {
        for (int to = 1; to <= size; to++) {
            if (role == Role.LEADER && to != id) sendEntries(to);
        }
    }

    /** Appends a write, and returns whether it was accepted. Only a leader accepts writes. */
    boolean propose(String data) {
        if (role != Role.LEADER) return false;
        log.add(new Entry(term, data));
        save();
        countMatch(id, log.size());
        heartbeat();
        return true;
    }

    void receive(Message m) {
        if (m.term > term) {
            role = Role.FOLLOWER;
            term = m.term;
            vote = 0;
            save();
        }
        if (m.body instanceof RequestVote request) send(m.from, handle(m, request));
        if (m.body instanceof AppendEntries request) send(m.from, handle(m, request));
        if (m.term < term) return;
        if (m.body instanceof RequestVoteResponse response && role == Role.CANDIDATE && response.granted) {
            countVote(m.from);
        }
        if (m.body instanceof AppendEntriesResponse response && role == Role.LEADER) {
            if (response.success) {
                countMatch(m.from, response.index);
            } else if (response.index + 1 < next[m.from]) {
                next[m.from] = response.index + 1;
                sendEntries(m.from);
            }
        }
    }

    private Body handle(Message m, RequestVote request) {
        int last = log.size(), lastTerm = termAt(last);
        boolean upToDate = request.lastTerm > lastTerm || (request.lastTerm == lastTerm && request.lastIndex >= last);
        boolean granted = m.term == term && upToDate && (vote == 0 || vote == m.from);
        if (granted) {
            vote = m.from;
            save();
        }
        return new RequestVoteResponse(granted);
    }

    private Body handle(Message m, AppendEntries request) {
        if (m.term == term) role = Role.FOLLOWER;
        int index = request.prevIndex;
        if (m.term < term || index > log.size() || termAt(index) != request.prevTerm) {
            return new AppendEntriesResponse(false, commit);
        }
        for (Entry entry : request.entries) {
            index++;
            if (index > log.size() || termAt(index) != entry.term) {
                log.subList(index - 1, log.size()).clear();
                log.add(entry);
            }
        }
        save();
        commit = Math.max(commit, Math.min(request.commit, index));
        return new AppendEntriesResponse(true, index);
    }

    private void countVote(int voter) {
        votes.add(voter);
        if (votes.size() <= size / 2) return;
        role = Role.LEADER;
        Arrays.fill(next, log.size() + 1);
        Arrays.fill(match, 0);
        heartbeat();
    }

    private void countMatch(int server, int index) {
        match[server] = Math.max(match[server], index);
        next[server] = match[server] + 1;
        for (int candidate = commit + 1; candidate <= index; candidate++) {
            int entry = candidate;
            long copies = Arrays.stream(match).filter(matched -> matched >= entry).count();
            if (copies > size / 2 && termAt(entry) == term) commit = entry;
            if (commit == entry) io.committed(log.get(entry - 1).data());
        }
    }

    private void sendEntries(int to) {
        int prev = next[to] - 1;
        int end = batch == 0 ? log.size() : Math.min(prev + batch, log.size());
        send(to, new AppendEntries(prev, termAt(prev), List.copyOf(log.subList(prev, end)), commit));
    }

    private void send(int to, Body body) {
        io.send(new Message(id, to, term, body));
    }

    private void save() {
        io.save(new Durable(term, vote, log));
    }

    private int termAt(int index) {
        return index == 0 ? 0 : log.get(index - 1).term;
    }
}
