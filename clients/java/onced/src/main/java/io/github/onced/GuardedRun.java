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
    static final ThreadLocal<Attempt> CURRENT_ATTEMPT = new ThreadLocal<>();
    private static final int MAX_LEASE_REFRESHES = 3;

    private enum Phase {
        CLAIMING,
        WORKING,
        SETTLING,
        CANCELLED
    }

    /** Completes in a step, with what the caller gets. */
    final CompletableFuture<Object> outcome = new CompletableFuture<>();

    private final EventLoop loop;
    private final ResultEncoding results;
    private final Call call;
    private final ReserveCall reserveCall;
    private final Type type;
    private final Work<?> work;
    private final AtomicReference<Phase> phase = new AtomicReference<>(Phase.CLAIMING);
    private boolean blocking;
    private Executor stepExecutor;
    private Executor workExecutor = Runnable::run;
    private LeaseKeeper leaseKeeper;

    GuardedRun(EventLoop loop, ResultEncoding results, Call call, ReserveCall reserveCall, Type type, Work<?> work) {
        this.loop = loop;
        this.results = results;
        this.call = call;
        this.reserveCall = reserveCall;
        this.type = type;
        this.work = work;
    }

    /** Runs the steps in this thread until the call has ended. */
    Object runBlocking() {
        BlockingQueue<Runnable> queue = new LinkedBlockingQueue<>();
        blocking = true;
        stepExecutor = queue::add;
        if (Thread.currentThread().isInterrupted()) {
            NotStarted none = newCancelledError(new InterruptedException());
            outcome.completeExceptionally(none);
            throw none;
        }

        reserveThenRunOrReplay();
        boolean interrupted = false;
        while (!outcome.isDone()) {
            try {
                queue.take().run();
            } catch (InterruptedException e) {
                interrupted = true;
                cancelUnlessWorkStarted(e); // if the work has run, its outcome is still recorded first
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
        stepExecutor = loop.pool;
        workExecutor = executor == null ? workExecutor : executor;
        reserveThenRunOrReplay();
    }

    /** Returns whether the call got its key, once it has ended. */
    boolean wasClaimGranted() {
        return leaseKeeper != null;
    }

    /** Cancels the call unless its work has started. */
    void cancelUnlessWorkStarted(Throwable why) {
        if (phase.compareAndSet(Phase.CLAIMING, Phase.CANCELLED)) {
            reserveCall.cancelAndReleaseClaim();
            outcome.completeExceptionally(newCancelledError(why));
        }
    }

    private NotStarted newCancelledError(Throwable why) {
        return new NotStarted(call.key, "the call was cancelled before its work started (" + why + ")", why, false);
    }

    private void reserveThenRunOrReplay() {
        reserveCall.start();
        runOffLoopWhenComplete(reserveCall.result, outcome::completeExceptionally, reservation -> {
            if (reservation.leaseKeeper() == null) {
                outcome.complete(results.decodeReplayedOutcome(reservation.record(), type));
            } else {
                leaseKeeper = reservation.leaseKeeper();
                submitWork(0);
            }
        });
    }

    private <V> void runOffLoopWhenComplete(CompletableFuture<V> after, Consumer<Throwable> failed, Consumer<V> next) {
        after.whenComplete((value, error) -> {
            Runnable step = () -> {
                try {
                    if (error == null) {
                        next.accept(value);
                    } else {
                        failed.accept(EventLoop.unwrapFutureError(error));
                    }
                } catch (RuntimeException | Error e) {
                    outcome.completeExceptionally(e);
                }
            };
            runOffLoopRetryingOnOom(step);
        });
    }

    /** If no thread can be started, a step waits for one. */
    private void runOffLoopRetryingOnOom(Runnable step) {
        try {
            stepExecutor.execute(step);
        } catch (OutOfMemoryError e) {
            loop.runAfter(100, () -> runOffLoopRetryingOnOom(step));
        }
    }

    private void submitWork(int refreshes) {
        try {
            workExecutor.execute(() -> checkLeaseAndRunWork(refreshes));
        } catch (RuntimeException | Error e) {
            releaseClaimAndFailCall(e);
        }
    }

    /** Checks the lease right before the work, in the work's own thread. */
    private void checkLeaseAndRunWork(int refreshes) {
        if (blocking && Thread.currentThread().isInterrupted()) {
            cancelUnlessWorkStarted(new InterruptedException());
        } else if (leaseKeeper.markStartedIfLeaseFresh()) {
            if (phase.compareAndSet(Phase.CLAIMING, Phase.WORKING)) {
                runWork();
            }
        } else if (refreshes < MAX_LEASE_REFRESHES && phase.get() == Phase.CLAIMING) {
            runOffLoopWhenComplete(
                    loop.submit(leaseKeeper::ensureFreshLease),
                    this::releaseClaimAndFailCall,
                    none -> submitWork(refreshes + 1));
        } else {
            releaseClaimAndFailCall(
                    new IllegalStateException("the lease ends before its renewals arrive: ask for a longer lease"));
        }
    }

    private void releaseClaimAndFailCall(Throwable why) {
        if (phase.compareAndSet(Phase.CLAIMING, Phase.SETTLING)) {
            settleAndFailCall(() -> leaseKeeper.releaseUnusedClaim(why));
        }
    }

    private void runWork() {
        Attempt outer = CURRENT_ATTEMPT.get();
        CURRENT_ATTEMPT.set(leaseKeeper);
        try {
            Object value = work.run(leaseKeeper);
            if (blocking) {
                commitResult(value);
            } else if (value instanceof CompletionStage<?> stage) {
                runOffLoopWhenComplete(
                        ResultEncoding.toCompletableFuture(stage), this::settleAfterError, this::commitResult);
            } else {
                throw new NullPointerException("the work of onceAsync returned null instead of a future");
            }
        } catch (Throwable e) {
            settleAfterError(e);
        } finally {
            CURRENT_ATTEMPT.set(outer);
        }
    }

    private void commitResult(Object value) {
        EncodedResult result;
        try {
            result = results.awaitAndEncode(value, type);
        } catch (Throwable e) {
            settleAfterError(e);
            return;
        }
        runOffLoopWhenComplete(loop.submit(() -> leaseKeeper.commit(result)), outcome::completeExceptionally, error -> {
            if (error != null) {
                throw error;
            }
            outcome.complete(
                    result.replayed() ? results.decode(leaseKeeper.key(), result.json(), type) : result.value());
        });
    }

    /** Only what the work throws itself is a verdict. An error with a key comes from a nested call. */
    private void settleAfterError(Throwable error) {
        if (blocking
                && Errors.isCausedBy(error, InterruptedException.class)
                && EventLoop.unwrapFutureError(error) == error) {
            Thread.currentThread().interrupt(); // throwing it has cleared the flag
        }
        if (error instanceof NotStarted none && none.key() == null) {
            settleAndFailCall(() -> leaseKeeper.releaseOrDoubtIfRedriven(none));
        } else if (error instanceof Failed own && own.key() == null) {
            EncodedResult response;
            try {
                response = own.givenResponse == null || own.givenResponse instanceof EncodedResult
                        ? (EncodedResult) own.givenResponse
                        : results.encode(own.givenResponse);
            } catch (Error e) {
                settleAfterError(e);
                return;
            }
            boolean replayed = own.replayed() || response != null && response.replayed();
            Failed failure = new Failed(
                    leaseKeeper.key(), own.code(), response, own.getCause(), own.allAttempts, replayed, results);
            settleAndFailCall(() -> leaseKeeper.recordFailureOrDoubtIfRedriven(failure));
        } else {
            runOffLoopWhenComplete(
                    loop.submit(() -> leaseKeeper.doubtAndReturnUncertain(error)),
                    outcome::completeExceptionally,
                    uncertain -> outcome.completeExceptionally(error instanceof Error ? error : uncertain));
        }
    }

    private void settleAndFailCall(Supplier<CompletableFuture<OncedException>> settle) {
        runOffLoopWhenComplete(loop.submit(settle), outcome::completeExceptionally, outcome::completeExceptionally);
    }
}
