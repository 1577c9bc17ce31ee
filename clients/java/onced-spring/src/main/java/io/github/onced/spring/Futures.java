package io.github.onced.spring;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;

/** Reads the outcome of a result that may be a future. */
final class Futures {
    private Futures() {}

    /** Waits if the value is a future, and throws what that fails with. It stops waiting if the other one fails. */
    static void awaitUnlessOtherFails(Object value, CompletableFuture<?> other) throws Throwable {
        Future<?> future = asFutureOrNull(value);
        try {
            if (future instanceof CompletableFuture<?> stage) {
                CompletableFuture.anyOf(stage, other).get();
            } else if (future != null) {
                future.get();
            }
        } catch (ExecutionException e) {
            throw unwrapError(e);
        }
    }

    /** Returns null unless the value is a future that has failed. */
    static Throwable failureOf(Object value) {
        Future<?> future = asFutureOrNull(value);
        try {
            if (future != null && future.isDone()) {
                future.get();
            }
            return null;
        } catch (ExecutionException | CancellationException e) {
            return unwrapError(e);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return e;
        }
    }

    private static Future<?> asFutureOrNull(Object value) {
        if (!(value instanceof CompletionStage<?> stage)) {
            return value instanceof Future<?> future ? future : null;
        }
        try {
            return stage.toCompletableFuture();
        } catch (UnsupportedOperationException e) {
            CompletableFuture<Object> copy = new CompletableFuture<>();
            stage.whenComplete((result, error) -> {
                if (error == null) {
                    copy.complete(result);
                } else {
                    copy.completeExceptionally(error);
                }
            });
            return copy;
        }
    }

    /** Takes off the wrappers that futures put around an error. */
    static Throwable unwrapError(Throwable error) {
        return Verdicts.causeChain(error)
                .filter(cause -> !(cause instanceof ExecutionException || cause instanceof CompletionException))
                .findFirst()
                .orElse(error);
    }
}
