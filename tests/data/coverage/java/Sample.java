import java.util.*;
import java.util.function.IntSupplier;

final class Sample {
    static final class Log {
        int size(List<Integer> terms) { return terms.size(); } // gap: function Sample.Log.size

        IntSupplier large(List<Integer> terms, // gap: function Sample.Log.large
                int first) {
            terms.add(first);
            return () -> {
                terms.clear();
                return first + 1;
            };
        }
    }

    static int step(int term) {
        new Log();
        if (term < 0) {
            throw new IllegalArgumentException( // gap: assertion Sample.step
                    String.valueOf(term));
        }
        if (term > 5) {
            term -= 1; // gap: branch Sample.step
            term *= 2;
        }
        if (term != 0) { // gap: condition Sample.step
            term += System.nanoTime() % 2; // a call that the kit for event loops rewrites
        }
        return term;
    }

    private Sample() {}
}
