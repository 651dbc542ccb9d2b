/** The last vote that a server has sent or given to itself, for a library that hides or reuses its own variable. */
final class ObservedVote {
    private long term;
    private String candidate;

    void record(long term, String candidate) {
        this.term = term;
        this.candidate = candidate;
    }

    /** Returns the server's vote in its current term, or null if it has not voted in that term. */
    String inTerm(long term) {
        return term == this.term ? candidate : null;
    }
}
