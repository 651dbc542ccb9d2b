import com.alipay.sofa.jraft.JRaftUtils;
import com.alipay.sofa.jraft.core.*;
import com.alipay.sofa.jraft.rpc.*;
import com.alipay.sofa.jraft.storage.impl.LogManagerImpl;
import com.alipay.sofa.jraft.util.*;
import com.alipay.sofa.jraft.util.concurrent.*;
import com.alipay.sofa.jraft.util.timer.*;
import com.alipay.sofa.jraft.util.timer.Timer;
import com.alipay.sofa.jraft.util.timer.TimerTask;
import com.lmax.disruptor.dsl.Disruptor;
import java.lang.reflect.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Function;
import sun.misc.Unsafe;

/** Connects the library's thread pools, queues, timer wheel and RPC client to the event loop of the running server. */
final class OneThread {
    private static final VirtualExecutor POOL = new VirtualExecutor(0);

    static void install(String group) throws Exception {
        ThreadPoolsFactory.registerThreadPool(group, POOL);
        replace(ThreadPoolsFactory.class.getName() + "$InternalClosureExecutorHolder", "INSTANCE", POOL);
        replace(RpcUtils.class.getName(), "RPC_CLOSURE_EXECUTOR", POOL);
        var clients = stub(RaftRpcFactory.class, Map.of("createRpcClient", any -> new Client()));
        replace(RpcFactoryHelper.class.getName(), "RPC_FACTORY", clients);
        var timer = stub(Timer.class, Map.of("newTimeout", arguments ->
                newTimeout((TimerTask) arguments[0], (Long) arguments[1], (TimeUnit) arguments[2])));
        var scheduler = stub(Scheduler.class, Map.of("schedule", arguments ->
                POOL.schedule((Runnable) arguments[0], (Long) arguments[1], (TimeUnit) arguments[2])));
        replace(JRaftUtils.class.getName(), "TIMER_FACTORY", stub(RaftTimerFactory.class, Map.of(
                "getElectionTimer", any -> timer,
                "getVoteTimer", any -> timer,
                "getStepDownTimer", any -> timer,
                "getSnapshotTimer", any -> timer,
                "createTimer", any -> timer,
                "getRaftScheduler", any -> scheduler)));
        Disruptor.onPublish = OneThread::publish;
    }

    /** Returns the executors on which a node learns that it has no connection for an AppendEntries. */
    static FixedThreadsExecutorGroup sendingExecutors() {
        var executor = stub(SingleThreadExecutor.class, Map.of("execute", arguments -> POOL.submit((Runnable) arguments[0])));
        return stub(FixedThreadsExecutorGroup.class, Map.of("next", any -> executor));
    }

    /** Returns an object with these methods. The others do their default, or nothing. */
    static <T> T stub(Class<T> type, Map<String, Function<Object[], Object>> methods) {
        InvocationHandler handler = (self, method, arguments) -> {
            if (methods.containsKey(method.getName())) return methods.get(method.getName()).apply(arguments);
            return method.isDefault() ? InvocationHandler.invokeDefault(self, method, arguments) : null;
        };
        return type.cast(Proxy.newProxyInstance(OneThread.class.getClassLoader(), new Class<?>[] {type}, handler));
    }

    /** An event for the disk thread is a pending write, unless its publisher blocks until it is handled. */
    private static void publish(Object event, Runnable handle) {
        var queue = event.getClass().getEnclosingClass();
        boolean hasType = queue == LogManagerImpl.class || queue == FSMCallerImpl.class;
        if (hasType && Set.of("LAST_LOG_ID", "SNAPSHOT_LOAD").contains(Fields.get(event, "type").toString())) handle.run();
        else if (queue == LogManagerImpl.class) EventLoop.current.server.beginWrite(handle);
        else POOL.execute(handle);
    }

    private static Timeout newTimeout(TimerTask task, long delay, TimeUnit unit) {
        var scheduled = POOL.schedule(() -> {
            task.run(null);
            return null;
        }, delay, unit);
        return stub(Timeout.class, Map.of("cancel", any -> scheduled.cancel(false)));
    }

    /** Sets a static field, even a final one. */
    private static void replace(String type, String name, Object value) throws Exception {
        var unsafe = (Unsafe) Fields.find(Unsafe.class, "theUnsafe").get(null);
        var field = Fields.find(Class.forName(type), name);
        unsafe.putObject(unsafe.staticFieldBase(field), unsafe.staticFieldOffset(field), value);
    }
}
