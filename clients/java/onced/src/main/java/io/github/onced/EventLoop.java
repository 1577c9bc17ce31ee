package io.github.onced;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * The threads of a client. One thread owns the state of all requests and leases, so that state needs no locks. It never
 * blocks and runs no code of the application, which therefore cannot delay a renewal. All threads are daemons that end
 * when they are idle, so work that outlasts {@link Onced#close} can still record its outcome.
 */
class EventLoop {
    private static final long ORIGIN = System.nanoTime() - TimeUnit.DAYS.toNanos(1);

    /** For all that blocks. It starts a thread whenever none is free. */
    final ExecutorService pool = new ThreadPoolExecutor(
            0, Integer.MAX_VALUE, 10, TimeUnit.SECONDS, new SynchronousQueue<>(), daemonThreadFactory("onced-worker"));

    private final ScheduledThreadPoolExecutor thread =
            new ScheduledThreadPoolExecutor(1, daemonThreadFactory("onced-loop"));

    EventLoop() {
        thread.setRemoveOnCancelPolicy(true);
        thread.setKeepAliveTime(10, TimeUnit.SECONDS);
        thread.allowCoreThreadTimeOut(true);
    }

    private static ThreadFactory daemonThreadFactory(String name) {
        return task -> {
            Thread thread = new Thread(null, task, name, 0, false);
            thread.setDaemon(true);
            return thread;
        };
    }

    /** Returns the monotonic clock in milliseconds. Zero is long ago. */
    long nowMillis() {
        return (System.nanoTime() - ORIGIN) / 1_000_000;
    }

    /** Runs a request in a thread of its own. */
    Future<?> runOnWorkerThread(Runnable request) {
        return pool.submit(request);
    }

    void runSoon(Runnable task) {
        runAfter(0, task);
    }

    Future<?> runAfter(long millis, Runnable task) {
        Runnable logged = () -> {
            try {
                task.run();
            } catch (RuntimeException | Error e) {
                Log.error("the client has an internal error", e);
            }
        };
        return thread.schedule(logged, millis, TimeUnit.MILLISECONDS);
    }

    /** Starts a task on the loop, from any thread. */
    <T> CompletableFuture<T> submit(Supplier<CompletableFuture<T>> task) {
        return CompletableFuture.supplyAsync(task, thread).thenCompose(Function.identity());
    }

    /** Returns a future that completes after a pause, or when the call is cancelled. */
    CompletableFuture<Void> sleep(long millis, Cancellation cancellation) {
        CompletableFuture<Void> over = new CompletableFuture<>();
        Future<?> timer = runAfter(millis, () -> over.complete(null));
        over.thenRun(() -> timer.cancel(false));
        cancellation.onCancel(() -> over.complete(null));
        return over;
    }

    /** Continues a future with another, which is chosen by its value or its unwrapped error. */
    static <T, U> CompletableFuture<U> handleAndCompose(
            CompletableFuture<T> first, BiFunction<T, Throwable, CompletableFuture<U>> next) {
        return first.handle((value, error) -> next.apply(value, unwrapFutureError(error)))
                .thenCompose(Function.identity());
    }

    static Throwable unwrapFutureError(Throwable error) {
        boolean wrapped = error instanceof CompletionException || error instanceof ExecutionException;
        return wrapped && error.getCause() != null ? unwrapFutureError(error.getCause()) : error;
    }

    /** Lets a caller cancel its call. One action is enough, because a call waits for one thing at a time. */
    static final class Cancellation {
        boolean cancelled;
        private Runnable cancelAction = () -> {};

        void onCancel(Runnable action) {
            cancelAction = action;
            if (cancelled) {
                action.run();
            }
        }

        void cancel() {
            cancelled = true;
            cancelAction.run();
        }
    }
}
