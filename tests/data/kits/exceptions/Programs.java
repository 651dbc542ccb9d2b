// Small programs whose exceptions the JDK may or may not print. See programs.py.

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.Pattern;

public final class Programs extends EventLoopServer {
    private static final int PAUSE_MS = 11;

    interface Program {
        void run(ExecutorService pool, ScheduledExecutorService timers) throws Exception;
    }

    private static final Map<String, Program> PROGRAMS = new TreeMap<>();

    static {
        PROGRAMS.put("execute", (pool, timers) -> pool.execute(Programs::fail));
        PROGRAMS.put("submit", (pool, timers) -> pool.submit(Programs::fail));
        PROGRAMS.put("submit and read", (pool, timers) -> read(pool.submit(Programs::fail)));
        PROGRAMS.put("execute in a scheduled pool", (pool, timers) -> timers.execute(Programs::fail));
        PROGRAMS.put("timer", (pool, timers) -> timers.schedule(Programs::fail, PAUSE_MS, MILLISECONDS));
        PROGRAMS.put("periodic timer", (pool, timers) -> read(timers.scheduleAtFixedRate(Programs::fail, 0, 1, MILLISECONDS)));
        PROGRAMS.put("timer executes", (pool, timers) -> timers.schedule(() -> pool.execute(Programs::fail), PAUSE_MS, MILLISECONDS));
        PROGRAMS.put("runAsync", (pool, timers) -> CompletableFuture.runAsync(Programs::fail, pool));
        PROGRAMS.put("callback", (pool, timers) -> failed().whenCompleteAsync((result, failure) -> fail(), pool));
        PROGRAMS.put("join", (pool, timers) -> pool.execute(() -> CompletableFuture.allOf(failed()).join()));
        PROGRAMS.put("assertion", (pool, timers) -> pool.execute(() -> {
            throw new AssertionError();
        }));
        PROGRAMS.put("timer is read later", (pool, timers) -> {
            var timer = timers.schedule(Programs::fail, PAUSE_MS, MILLISECONDS);
            timers.schedule(() -> read(timer), 2 * PAUSE_MS, MILLISECONDS);
        });
        PROGRAMS.put("another task fails during get", (pool, timers) -> {
            pool.execute(Programs::fail);
            read(pool.submit(() -> {}));
        });
        PROGRAMS.put("own handler", (pool, timers) -> {
            var own = Executors.newFixedThreadPool(1, Programs::threadWithHandler);
            own.execute(Programs::fail);
            own.shutdown();
        });
        PROGRAMS.put("rejected", (pool, timers) -> {
            timers.shutdown();
            pool.execute(() -> timers.execute(() -> {}));
        });
        PROGRAMS.put("discarded", (pool, timers) -> {
            var own = new ScheduledThreadPoolExecutor(1, new ThreadPoolExecutor.DiscardPolicy());
            own.shutdown();
            pool.execute(() -> own.execute(() -> {}));
        });
        PROGRAMS.put("stopped", (pool, timers) -> timers.execute(() -> {
            timers.schedule(() -> pool.execute(Programs::fail), PAUSE_MS, MILLISECONDS);
            timers.shutdownNow();
        }));
    }

    private static void fail() {
        throw new IllegalStateException();
    }

    private static CompletableFuture<Object> failed() {
        return CompletableFuture.failedFuture(new TimeoutException());
    }

    private static void read(Future<?> future) {
        try {
            future.get();
        } catch (Exception expected) {
            // The program has handled it.
        }
    }

    private static Thread threadWithHandler(Runnable work) {
        var thread = new Thread(work);
        thread.setUncaughtExceptionHandler((ended, failure) -> {});
        return thread;
    }

    private static String nameOfCause(Throwable failure) {
        return (failure.getCause() == null ? failure : failure.getCause()).getClass().getName();
    }

    /** Returns the type of the exception that the JDK prints, or the type of its cause. */
    private static List<String> runOnTheJdk(Program program) throws Exception {
        var printed = new ByteArrayOutputStream();
        System.setErr(new PrintStream(printed));
        var pool = Executors.newSingleThreadExecutor();
        var timers = Executors.newSingleThreadScheduledExecutor();
        program.run(pool, timers);
        for (var executor : List.of(timers, pool)) {
            executor.shutdown();
            executor.awaitTermination(1, TimeUnit.HOURS);
        }
        for (var thread : Thread.getAllStackTraces().keySet()) {
            if (!thread.isDaemon() && thread != Thread.currentThread()) thread.join();
        }
        var types = Pattern.compile("(?:Exception in thread \".*\"|Caused by:) ([\\w.]+)").matcher(printed.toString());
        return types.results().map(match -> match.group(1)).reduce((outer, cause) -> cause).stream().toList();
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments.length == 0) {
            var timing = new Timing(Duration.ofSeconds(1), Duration.ofSeconds(6), Duration.ofSeconds(12));
            serve(new Cluster.Library("programs", List.of(), Programs::new), timing);
        }
        var reported = Json.of();
        for (var name : PROGRAMS.keySet()) reported.put(name, runOnTheJdk(PROGRAMS.get(name)));
        System.out.println(new com.google.gson.Gson().toJson(reported));
    }

    Programs(Cluster cluster, String name) {
        super(cluster, name);
    }

    void propose(String program) throws Exception {
        var timers = Executors.newSingleThreadScheduledExecutor();
        if (PROGRAMS.containsKey(program)) PROGRAMS.get(program).run(Executors.newSingleThreadExecutor(), timers);
        else timers.schedule(() -> send("2", String.valueOf(System.nanoTime())), Long.parseLong(program), MILLISECONDS);
    }

    void start() {}
    void onException(RuntimeException failure) { refuse(nameOfCause(failure)); }
    Json state() { return Json.state(0, null, name.equals("1") ? "leader" : "follower", 0, 0); }
    Json entry(long index, long prevTerm) { return null; }
    Json describe(Object message) { return Json.message("Other", 0, "what", message); }
}
