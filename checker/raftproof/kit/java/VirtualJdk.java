import java.time.*;
import java.util.*;
import java.util.concurrent.*;

/**
 * Replacements for the methods of the JDK that read the time, draw random numbers, start threads or wait.
 *
 * RewritingLoader redirects each call of such a method to the public method of the same name here. The receiver of an
 * instance method becomes the first argument.
 */
public final class VirtualJdk {
    /** Takes the place of java.util.Random. Without a seed, it draws from the running server, even in a static field. */
    public static final class ServerRandom extends Random {
        private boolean hasSeed;

        public ServerRandom() {}

        public ServerRandom(long seed) {
            super(seed);
            hasSeed = true;
        }

        @Override
        protected int next(int bits) {
            return hasSeed ? super.next(bits) : EventLoop.current.random.nextInt() >>> (Integer.SIZE - bits);
        }
    }

    // Time

    public static long nanoTime() {
        return EventLoop.current.nanosSince1970();
    }

    public static long currentTimeMillis() {
        return TimeUnit.NANOSECONDS.toMillis(nanoTime());
    }

    public static Clock systemUTC() {
        InstantSource source = () -> Instant.ofEpochSecond(0, nanoTime());
        return source.withZone(ZoneOffset.UTC);
    }

    public static Clock systemDefaultZone() {
        return systemUTC();
    }

    public static Calendar getInstance() {
        return new Calendar.Builder().setInstant(currentTimeMillis()).build();
    }

    // Random numbers

    public static double random() {
        return EventLoop.current.random.nextDouble();
    }

    public static Random current() {
        return new ServerRandom();
    }

    // Executors and timeouts

    public static ScheduledExecutorService newExecutor() {
        return newExecutor(Thread::new);
    }

    public static ScheduledExecutorService newExecutor(ThreadFactory factory) {
        return new VirtualExecutor(false, factory, new ThreadPoolExecutor.AbortPolicy());
    }

    public static ScheduledExecutorService newExecutor(int threads, ThreadFactory factory) {
        return newExecutor(factory);
    }

    public static ScheduledExecutorService newScheduledExecutor() {
        return new VirtualExecutor(0);
    }

    public static Executor delayedExecutor(long delay, TimeUnit unit) {
        return delayedExecutor(delay, unit, newExecutor());
    }

    public static Executor delayedExecutor(long delay, TimeUnit unit, Executor executor) {
        return task -> newExecutor().schedule(() -> executor.execute(task), delay, unit);
    }

    public static <T> CompletableFuture<T> orTimeout(CompletableFuture<T> future, long delay, TimeUnit unit) {
        Runnable fail = () -> future.completeExceptionally(new TimeoutException());
        EventLoop.current.schedule(fail, unit.toNanos(delay), EventLoop.caller(), future);
        return future;
    }

    public static <T> CompletableFuture<T> completeOnTimeout(CompletableFuture<T> future, T value, long delay, TimeUnit unit) {
        EventLoop.current.schedule(() -> future.complete(value), unit.toNanos(delay), EventLoop.caller(), future);
        return future;
    }

    // Threads, and waiting

    public static void start(Thread thread) {
        var server = EventLoop.current.server;
        if (server != null) server.startThread(thread);
    }

    public static void refuseTimer() {
        throw EventLoop.current.report(new UnsupportedOperationException("the kit cannot control the thread of a java.util.Timer"));
    }

    public static <T> T get(Future<T> future) throws InterruptedException, ExecutionException {
        await(future);
        return future.get();
    }

    public static <T> T get(Future<T> future, long timeout, TimeUnit unit) throws InterruptedException, ExecutionException {
        return get(future);
    }

    public static <T> T join(CompletableFuture<T> future) {
        await(future);
        return future.join();
    }

    /** Runs the server's tasks until a future is done. Otherwise the step fails, even if the library catches the Error. */
    static void await(Future<?> future) {
        EventLoop.current.runTasks(future);
        if (!future.isDone()) {
            var limit = "the kit has only one thread, so nothing may block until a timer fires or a reply arrives";
            throw EventLoop.current.report(new AssertionError(limit));
        }
    }
}
