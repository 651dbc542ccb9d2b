import java.util.concurrent.Semaphore;
import org.jgroups.protocols.raft.ELECTION;
import org.jgroups.protocols.raft.election.*;
import org.jgroups.util.ResponseCollector;

/** The library's election, one round at a time. The thread of a round runs only while the adapter's thread waits. */
final class Election extends ELECTION {
    private final Semaphore paused = new Semaphore(0);
    private final Semaphore resumed = new Semaphore(0);
    /** The term of the round that waits for votes, 0 if there is none. */
    long round;

    Election() throws IllegalAccessException {
        id = ELECTION_ID;
        Fields.set(this, "votes", new ResponseCollector<VoteResponse>() {
            @Override
            public boolean waitForAllResponses(long timeout) {
                round = raft.currentTerm();
                paused.release();
                resumed.acquireUninterruptibly();
                return hasAllResponses();
            }
        });
    }

    @Override
    public BaseElection startVotingThread() {
        endRound();
        new Thread(this::runRound).start();
        paused.acquireUninterruptibly();
        return this;
    }

    /** Lets the vote timeout expire. */
    void endRound() {
        if (round == 0) return;
        resumed.release();
        paused.acquireUninterruptibly();
    }

    /** Sets the view without starting an election. */
    void assume(org.jgroups.View first) {
        view = first;
    }

    private void runRound() {
        try {
            runVotingProcess();
        } finally {
            round = 0;
            paused.release();
        }
    }
}
