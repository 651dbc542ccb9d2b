package com.lmax.disruptor.dsl;

import com.lmax.disruptor.*;
import java.util.concurrent.ThreadFactory;
import java.util.function.BiConsumer;

/** A queue without a thread. It comes first on the class path, so the library uses it in place of LMAX's class. */
public class Disruptor<T> {
    /** Gets each published event, and a task that handles the waiting events of its queue up to this one. */
    public static BiConsumer<Object, Runnable> onPublish;

    private final RingBuffer<T> ring;
    private EventHandler<T> handler;
    private long next;

    public Disruptor(EventFactory<T> events, int size, ThreadFactory threads, ProducerType type, WaitStrategy unused) {
        ring = RingBuffer.create(type, events, size, new WaitStrategy() {
            public long waitFor(long sequence, Sequence cursor, Sequence dependent, SequenceBarrier barrier) {
                throw new UnsupportedOperationException();
            }

            public void signalAllWhenBlocking() {
                long last = ring.getCursor();
                onPublish.accept(ring.get(last), () -> drain(last));
            }
        });
    }

    public EventHandlerGroup<T> handleEventsWith(EventHandler<T>[] handlers) {
        handler = handlers[0];
        return null;
    }

    public void setDefaultExceptionHandler(ExceptionHandler<T> unused) {}

    public RingBuffer<T> start() {
        return ring;
    }

    private void drain(long last) {
        try {
            while (next <= last) handler.onEvent(ring.get(next), next++, true);
        } catch (Exception failure) {
            throw new IllegalStateException(failure);
        }
    }
}
