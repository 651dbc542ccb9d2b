import java.util.*;
import java.util.concurrent.*;

/**
 * Takes the place of every thread pool of the library. It has no threads: each task runs on the event loop of the server
 * that submits it. The constructors are those of ThreadPoolExecutor and ScheduledThreadPoolExecutor.
 */
public final class VirtualExecutor extends ScheduledThreadPoolExecutor {
    public VirtualExecutor(int threads) {
        super(0);
    }

    public VirtualExecutor(int threads, ThreadFactory factory) {
        this(0);
    }

    public VirtualExecutor(int threads, RejectedExecutionHandler handler) {
        this(0);
    }

    public VirtualExecutor(int threads, ThreadFactory factory, RejectedExecutionHandler handler) {
        this(0);
    }

    public VirtualExecutor(int min, int max, long idle, TimeUnit unit, BlockingQueue<Runnable> queue) {
        this(0);
    }

    public VirtualExecutor(int min, int max, long idle, TimeUnit unit, BlockingQueue<Runnable> queue, ThreadFactory factory) {
        this(0);
    }

    public VirtualExecutor(
            int min, int max, long idle, TimeUnit unit, BlockingQueue<Runnable> queue, RejectedExecutionHandler handler) {
        this(0);
    }

    public VirtualExecutor(int min, int max, long idle, TimeUnit unit, BlockingQueue<Runnable> queue,
            ThreadFactory factory, RejectedExecutionHandler handler) {
        this(0);
    }

    /** A task, which may repeat. An exception in a Runnable is a failure, because its future is rarely looked at. */
    private final class Task<T> extends FutureTask<T> implements ScheduledFuture<T> {
        private final EventLoop loop = EventLoop.current;
        private final boolean hasResult;
        private String origin;
        private long deadline;
        private long period;
        private Throwable failure;

        Task(Callable<T> work, boolean hasResult) {
            super(work);
            this.hasResult = hasResult;
            if (isShutdown()) throw new RejectedExecutionException("the executor has been shut down");
        }

        Task<T> after(long delay) {
            deadline = loop.now + delay;
            if (origin == null && (delay > 0 || period > 0)) origin = EventLoop.caller();
            if (delay > 0) loop.schedule(this, delay, origin, this);
            else loop.execute(this);
            return this;
        }

        @Override
        public void run() {
            if (period == 0) super.run();
            else if (!isShutdown() && runAndReset()) after(period);
            if (hasResult || failure == null) return;
            throw failure instanceof RuntimeException unchecked ? unchecked : new CompletionException(failure);
        }

        @Override
        protected void setException(Throwable thrown) {
            failure = thrown;
            super.setException(thrown);
        }

        /** Never interrupts, because the running thread is the only one. */
        @Override
        public boolean cancel(boolean mayInterrupt) {
            return super.cancel(false);
        }

        @Override
        public long getDelay(TimeUnit unit) {
            return unit.convert(deadline - loop.now, TimeUnit.NANOSECONDS);
        }

        @Override
        public int compareTo(Delayed other) {
            return Long.compare(getDelay(TimeUnit.NANOSECONDS), other.getDelay(TimeUnit.NANOSECONDS));
        }
    }

    // The superclass implements `execute` and `submit` by these methods.

    @Override
    public ScheduledFuture<?> schedule(Runnable task, long delay, TimeUnit unit) {
        return new Task<>(Executors.callable(task), false).after(unit.toNanos(delay));
    }

    @Override
    public <T> ScheduledFuture<T> schedule(Callable<T> task, long delay, TimeUnit unit) {
        return new Task<>(task, true).after(unit.toNanos(delay));
    }

    @Override
    public ScheduledFuture<?> scheduleAtFixedRate(Runnable work, long delay, long period, TimeUnit unit) {
        if (period <= 0) throw new IllegalArgumentException("the period must be positive");
        var task = new Task<>(Executors.callable(work), false);
        task.period = unit.toNanos(period);
        return task.after(unit.toNanos(delay));
    }

    @Override
    public ScheduledFuture<?> scheduleWithFixedDelay(Runnable task, long delay, long period, TimeUnit unit) {
        return scheduleAtFixedRate(task, delay, period, unit); // a task takes no time
    }

    @Override
    public <T> List<Future<T>> invokeAll(Collection<? extends Callable<T>> tasks) {
        var futures = tasks.stream().map(this::submit).toList();
        futures.forEach(VirtualJdk::await);
        return new ArrayList<>(futures);
    }

    @Override
    public <T> List<Future<T>> invokeAll(Collection<? extends Callable<T>> tasks, long timeout, TimeUnit unit) {
        return invokeAll(tasks);
    }
}
