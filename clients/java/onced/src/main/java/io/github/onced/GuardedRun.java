package io.github.onced;

import java.lang.reflect.Type;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * One guarded call, from its claim to its outcome. Whatever may reach the application's code is a step. Steps run in
 * the caller's thread if that blocks, and otherwise in the client's pool; never on the loop.
 */
final class GuardedRun {
    static final ThreadLocal<Attempt> RUNNING = new ThreadLocal<>();
    private static final int MOST_REFRESHES = 3;

    private enum Phase {
        CLAIMING,
        WORKING,
        SETTLING,
        LEFT
    }

    /** Completes in a step, with what the caller gets. */
    final CompletableFuture<Object> outcome = new CompletableFuture<>();

    private final EventLoop loop;
    private final ResultEncoding results;
    private final Call call;
    private final ReserveCall claim;
    private final Type type;
    private final Work<?> work;
    private final AtomicReference<Phase> phase = new AtomicReference<>(Phase.CLAIMING);
    private boolean blocking;
    private Executor steps;
    private Executor starter = Runnable::run;
    private LeaseKeeper hold;

    GuardedRun(EventLoop loop, ResultEncoding results, Call call, ReserveCall claim, Type type, Work<?> work) {
        this.loop = loop;
        this.results = results;
        this.call = call;
        this.claim = claim;
        this.type = type;
        this.work = work;
    }

    /** Runs the steps in this thread until the call has ended. */
    Object await() {
        BlockingQueue<Runnable> queue = new LinkedBlockingQueue<>();
        blocking = true;
        steps = queue::add;
        if (Thread.currentThread().isInterrupted()) {
            NotStarted none = cancelled(new InterruptedException());
            outcome.completeExceptionally(none);
            throw none;
        }
        start();
        boolean interrupted = false;
        while (!outcome.isDone()) {
            try {
                queue.take().run();
            } catch (InterruptedException e) {
                interrupted = true;
                leave(e); // if the work has run, its outcome is still recorded first
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
        Throwable error = outcome.handle((value, thrown) -> thrown).join();
        if (error instanceof Error fatal) {
            throw fatal;
        }
        if (error != null) {
            throw (RuntimeException) (error instanceof OncedException ? error.fillInStackTrace() : error);
        }
        return outcome.join();
    }

    /** Starts a call whose work returns a stage. The executor may be null. */
    void startAsync(Executor executor) {
        steps = loop.pool;
        starter = executor == null ? starter : executor;
        start();
    }

    /** Returns whether the call got its key, once it has ended. */
    boolean wasGranted() {
        return hold != null;
    }

    /** Cancels the call unless its work has started. */
    void leave(Throwable why) {
        if (phase.compareAndSet(Phase.CLAIMING, Phase.LEFT)) {
            claim.leave();
            outcome.completeExceptionally(cancelled(why));
        }
    }

    private NotStarted cancelled(Throwable why) {
        return new NotStarted(call.key, "the call was cancelled before its work started (" + why + ")", why, false);
    }

    private void start() {
        claim.start();
        step(claim.result, outcome::completeExceptionally, got -> {
            if (got.hold() == null) {
                outcome.complete(results.replay(got.record(), type));
            } else {
                hold = got.hold();
                dispatch(0);
            }
        });
    }

    private <V> void step(CompletableFuture<V> after, Consumer<Throwable> failed, Consumer<V> next) {
        after.whenComplete((value, error) -> {
            Runnable step = () -> {
                try {
                    if (error == null) {
                        next.accept(value);
                    } else {
                        failed.accept(EventLoop.unwrap(error));
                    }
                } catch (RuntimeException | Error e) {
                    outcome.completeExceptionally(e);
                }
            };
            execute(step);
        });
    }

    /** If no thread can be started, a step waits for one. */
    private void execute(Runnable step) {
        try {
            steps.execute(step);
        } catch (OutOfMemoryError e) {
            loop.after(100, () -> execute(step));
        }
    }

    private void dispatch(int refreshes) {
        try {
            starter.execute(() -> begin(refreshes));
        } catch (RuntimeException | Error e) {
            giveUp(e);
        }
    }

    /** Checks the lease right before the work, in the work's own thread. */
    private void begin(int refreshes) {
        if (blocking && Thread.currentThread().isInterrupted()) {
            leave(new InterruptedException());
        } else if (hold.begin()) {
            if (phase.compareAndSet(Phase.CLAIMING, Phase.WORKING)) {
                work();
            }
        } else if (refreshes < MOST_REFRESHES && phase.get() == Phase.CLAIMING) {
            step(loop.call(hold::refresh), this::giveUp, none -> dispatch(refreshes + 1));
        } else {
            giveUp(new IllegalStateException("the lease ends before its renewals arrive: ask for a longer lease"));
        }
    }

    private void giveUp(Throwable why) {
        if (phase.compareAndSet(Phase.CLAIMING, Phase.SETTLING)) {
            end(() -> hold.giveUp(why));
        }
    }

    private void work() {
        Attempt outer = RUNNING.get();
        RUNNING.set(hold);
        try {
            Object value = work.run(hold);
            if (blocking) {
                returned(value);
            } else if (value instanceof CompletionStage<?> stage) {
                step(ResultEncoding.futureOf(stage), this::threw, this::returned);
            } else {
                throw new NullPointerException("the work of onceAsync returned null instead of a future");
            }
        } catch (Throwable e) {
            threw(e);
        } finally {
            RUNNING.set(outer);
        }
    }

    private void returned(Object value) {
        EncodedResult result;
        try {
            result = results.finish(value, type);
        } catch (Throwable e) {
            threw(e);
            return;
        }
        step(loop.call(() -> hold.commit(result)), outcome::completeExceptionally, error -> {
            if (error != null) {
                throw error;
            }
            outcome.complete(result.replayed() ? results.decode(hold.key(), result.json(), type) : result.value());
        });
    }

    /** Only what the work throws itself is a verdict. An error with a key comes from a nested call. */
    private void threw(Throwable error) {
        if (blocking && Errors.causedBy(error, InterruptedException.class) && EventLoop.unwrap(error) == error) {
            Thread.currentThread().interrupt(); // throwing it has cleared the flag
        }
        if (error instanceof NotStarted none && none.key() == null) {
            end(() -> hold.release(none));
        } else if (error instanceof Failed own && own.key() == null) {
            EncodedResult response;
            try {
                response = own.given == null || own.given instanceof EncodedResult
                        ? (EncodedResult) own.given
                        : results.encode(own.given);
            } catch (Error e) {
                threw(e);
                return;
            }
            boolean replayed = own.replayed() || response != null && response.replayed();
            Failed told =
                    new Failed(hold.key(), own.code(), response, own.getCause(), own.allAttempts, replayed, results);
            end(() -> hold.fail(told));
        } else {
            step(
                    loop.call(() -> hold.doubt(error)),
                    outcome::completeExceptionally,
                    uncertain -> outcome.completeExceptionally(error instanceof Error ? error : uncertain));
        }
    }

    private void end(Supplier<CompletableFuture<OncedException>> settle) {
        step(loop.call(settle), outcome::completeExceptionally, outcome::completeExceptionally);
    }
}
