import java.io.File;
import java.io.IOException;
import java.util.*;
import org.jacoco.core.analysis.*;
import org.jacoco.core.tools.ExecFileLoader;

/** Prints JaCoCo's data as LCOV, which JaCoCo cannot write itself. coverage.sh runs this program. */
public final class Lcov {
    /** The arguments are the agent's directory, the library's classes or jar, and the root of its sources. */
    public static void main(String[] arguments) throws IOException {
        var data = new ExecFileLoader();
        data.load(new File(arguments[0], "jacoco.exec"));
        var classes = new TreeMap<String, IClassCoverage>();
        new Analyzer(data.getExecutionDataStore(), type -> classes.put(type.getName(), type))
                .analyzeAll(new File(arguments[1]));
        // JaCoCo identifies a class by its bytes, so a class that the kit has rewritten has counters of its own.
        var byCoverage = Comparator.comparingInt((IClassCoverage type) -> type.getInstructionCounter().getCoveredCount());
        new Analyzer(data.getExecutionDataStore(), loaded ->
                classes.computeIfPresent(loaded.getName(), (_, type) -> Collections.max(List.of(type, loaded), byCoverage)))
                .analyzeAll(new File(arguments[0], "classes"));
        for (var type : classes.values()) {
            if (type.getSourceFileName() == null || isTool(type)) continue;
            print(type, new File(arguments[2], type.getPackageName()));
        }
    }

    /** The kit and this program are compiled into the same directory as the tiny Raft. */
    private static boolean isTool(IClassCoverage type) {
        var file = type.getSourceFileName();
        return type.getPackageName().isEmpty() && (file.equals("Lcov.java") || new File("kit", file).exists());
    }

    private static void print(IClassCoverage type, File directory) {
        IO.println("SF:" + new File(directory, type.getSourceFileName()));
        var owner = type.getName().replaceAll(".*/", "").replace('$', '.');
        for (var method : type.getMethods()) {
            // The lines of a lambda count as part of the method that contains it.
            if (method.getFirstLine() < 0 || method.getName().startsWith("lambda$")) continue;
            var name = method.getName().equals("<init>") ? "new " + owner : owner + "." + method.getName();
            IO.println("FN:" + method.getFirstLine() + "," + method.getLastLine() + "," + name);
            IO.println("FNDA:" + method.getMethodCounter().getCoveredCount() + "," + name);
        }
        for (int number = type.getFirstLine(); number <= type.getLastLine(); number++) {
            var line = type.getLine(number);
            if (line.getStatus() == ICounter.EMPTY) continue;
            IO.println("DA:" + number + "," + line.getInstructionCounter().getCoveredCount());
            var branches = line.getBranchCounter();
            for (int branch = 0; branch < branches.getTotalCount(); branch++) {
                IO.println("BRDA:" + number + ",0," + branch + "," + (branch < branches.getCoveredCount() ? 1 : 0));
            }
        }
        IO.println("end_of_record");
    }
}
