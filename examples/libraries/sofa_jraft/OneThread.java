import com.alipay.sofa.jraft.core.*;
import com.alipay.sofa.jraft.rpc.*;
import com.alipay.sofa.jraft.util.*;
import com.alipay.sofa.jraft.util.timer.*;
import com.alipay.sofa.jraft.util.timer.Timer;
import com.lmax.disruptor.dsl.Disruptor;
import java.lang.reflect.*;
import java.util.*;
import java.util.ArrayDeque;
import java.util.concurrent.*;
import java.util.function.Function;
import sun.misc.Unsafe;

/** Replaces the library's thread pools, timers and RPC client, so that all its code runs in the adapter's thread. */
final class OneThread extends ThreadPoolExecutor {
    /** The server whose node is being initialized, and asks for timers and a client. */
    static Adapter starting;

    private static final Queue<Runnable> TASKS = new ArrayDeque<>();

    private OneThread() {
        super(0, 1, 0, TimeUnit.SECONDS, new SynchronousQueue<>());
    }

    static void install(String group) throws Exception {
        var pool = new OneThread();
        ThreadPoolsFactory.registerThreadPool(group, pool);
        replace(ThreadPoolsFactory.class.getName() + "$InternalClosureExecutorHolder", "INSTANCE", pool);
        replace(RpcUtils.class.getName(), "RPC_CLOSURE_EXECUTOR", pool);
        var clients = stub(RaftRpcFactory.class, Map.of("createRpcClient", any -> starting.client));
        replace(RpcFactoryHelper.class.getName(), "RPC_FACTORY", clients);
        var timeout = stub(Timeout.class, Map.of("cancel", any -> true));
        var timer = stub(Timer.class, Map.of("newTimeout", any -> timeout));
        replace(NodeImpl.class.getName(), "TIMER_FACTORY", stub(RaftTimerFactory.class, Map.of(
                "getElectionTimer", any -> timer,
                "getVoteTimer", any -> timer,
                "getStepDownTimer", any -> timer,
                "getSnapshotTimer", any -> timer,
                "getRaftScheduler", any -> scheduler(starting.timers))));
        Disruptor.onPublish = (event, drain) -> {
            if (isAwaited(event)) drain.run();
            else TASKS.add(drain);
        };
    }

    static void settle() {
        while (!TASKS.isEmpty()) TASKS.remove().run();
    }

    /** Returns an object with these methods. The others do their default, or nothing. */
    static <T> T stub(Class<T> type, Map<String, Function<Object[], Object>> methods) {
        InvocationHandler handler = (self, method, arguments) -> {
            if (methods.containsKey(method.getName())) return methods.get(method.getName()).apply(arguments);
            return method.isDefault() ? InvocationHandler.invokeDefault(self, method, arguments) : null;
        };
        return type.cast(Proxy.newProxyInstance(OneThread.class.getClassLoader(), new Class<?>[] {type}, handler));
    }

    @Override
    public Future<?> submit(Runnable task) {
        var future = new FutureTask<Void>(task, null) {
            @Override
            public Void get() throws InterruptedException, ExecutionException {
                run();
                return super.get();
            }

            @Override
            protected void setException(Throwable failure) {
                throw new IllegalStateException(failure);
            }
        };
        TASKS.add(future);
        return future;
    }

    /** Returns whether the publisher of an event may block until it is handled. */
    private static boolean isAwaited(Object event) {
        if (event.getClass().getEnclosingClass() == NodeImpl.class) return false;
        return Set.of("LAST_LOG_ID", "SNAPSHOT_LOAD").contains(Fields.get(event, "type").toString());
    }

    private static Scheduler scheduler(List<Runnable> timers) {
        return stub(Scheduler.class, Map.of("schedule", arguments -> {
            timers.add((Runnable) arguments[0]);
            return stub(ScheduledFuture.class, Map.of("cancel", any -> timers.remove(arguments[0])));
        }));
    }

    /** Sets a static field, even a final one. */
    private static void replace(String type, String name, Object value) throws Exception {
        var unsafe = (Unsafe) Fields.find(Unsafe.class, "theUnsafe").get(null);
        var field = Fields.find(Class.forName(type), name);
        unsafe.putObject(unsafe.staticFieldBase(field), unsafe.staticFieldOffset(field), value);
    }
}
