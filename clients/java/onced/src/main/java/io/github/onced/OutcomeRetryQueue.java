package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;

/** Outcomes that could not be recorded in time. They are sent again until the client is closed. */
final class OutcomeRetryQueue {
    private static final long PAUSE = 1000; // between rounds, and up to as much again
    private static final long TIMEOUT = 10_000; // of one outcome in one round
    private static final int AT_ONCE = 256;

    private final ClusterClient cluster;
    private final int mostOutcomes;
    private final long mostCharacters;
    private final Map<String, Outcome> outcomes = new LinkedHashMap<>(); // guarded by this
    private final ExitHook atExit = new ExitHook("onced-unrecorded", this::printAll);
    private long characters;
    private long notBefore; // by Retry-After
    private boolean retrying;
    private boolean closed;

    OutcomeRetryQueue(ClusterClient cluster, int mostOutcomes, long mostCharacters) {
        this.cluster = cluster;
        this.mostOutcomes = mostOutcomes;
        this.mostCharacters = mostCharacters;
    }

    synchronized int size() {
        return outcomes.size();
    }

    /** Keeps an outcome: without its response if there is no room for that. */
    synchronized void keep(Outcome outcome, long retryAfter) {
        forget(outcome);
        if (closed || size() >= mostOutcomes) {
            Log.error(lost(outcome, closed ? "the client is closed" : size() + " outcomes already wait"), null);
            return;
        }
        boolean fits = outcome.response() == null || characters + outcome.size() <= mostCharacters;
        if (!fits) {
            cluster.log.warn(
                    "too many results wait for the cluster, so further outcomes are kept without their result");
        }
        Outcome kept = fits ? outcome : outcome.withoutResponse();
        outcomes.put(kept.id(), kept);
        characters += kept.size();
        notBefore = cluster.loop.now() + retryAfter;
        if (!retrying) {
            watchExit(true);
            retryLater();
        }
    }

    synchronized void forget(Outcome outcome) {
        Outcome kept = outcomes.isEmpty() ? null : outcomes.remove(outcome.id());
        characters -= kept == null ? 0 : kept.size();
    }

    private void retryLater() {
        long pause = Math.max(PAUSE, notBefore - cluster.loop.now())
                + ThreadLocalRandom.current().nextLong(PAUSE);
        cluster.loop.after(
                pause,
                () -> flush(1, TIMEOUT).whenComplete((none, error) -> {
                    if (size() > 0) {
                        retryLater();
                    } else {
                        watchExit(false);
                    }
                }));
    }

    /** Sends outcomes until one gets no decision. It begins with one, so an outage costs one call in each round. */
    private synchronized CompletableFuture<Void> flush(int count, long timeout) {
        if (outcomes.isEmpty()) {
            return CompletableFuture.completedFuture(null);
        }
        long deadline = cluster.loop.now() + timeout;
        List<Outcome> some = outcomes.values().stream().limit(count).toList();
        // Before a failure is sent, a response must show whether the cluster was restored.
        CompletableFuture<?> asked =
                some.stream().anyMatch(outcome -> outcome.op().equals("fail"))
                        ? cluster.namespace(null, deadline, true)
                        : CompletableFuture.completedFuture(null);
        return EventLoop.then(
                        asked,
                        (none, error) -> Errors.temporary(error)
                                ? CompletableFuture.<Void>failedFuture(error)
                                : CompletableFuture.allOf(some.stream()
                                        .map(outcome -> send(outcome, deadline))
                                        .toArray(CompletableFuture<?>[]::new)))
                .thenCompose(none -> cluster.loop.call(() -> flush(AT_ONCE, timeout)));
    }

    private CompletableFuture<Void> send(Outcome outcome, long deadline) {
        // A restored cluster may have forgotten a later attempt that succeeded.
        boolean outdated = outcome.op().equals("fail") && cluster.nodes.protocol.generation > outcome.generation();
        CompletableFuture<Void> sent = outdated
                ? CompletableFuture.failedFuture(new IllegalStateException("the cluster was restored from a backup"))
                : cluster.record(outcome, deadline, true);
        return EventLoop.then(sent, (none, error) -> {
            synchronized (this) {
                if (!outcomes.containsKey(outcome.id())) { // it was settled by hand meanwhile
                    return CompletableFuture.completedFuture(null);
                }
                if (Errors.temporary(error)) {
                    // To the end of the queue, so that it cannot block the others.
                    keep(
                            outcomes.get(outcome.id()),
                            ((Refused) error).retryAfter().toMillis());
                    return CompletableFuture.failedFuture(error);
                }
                if (error != null && !recordedBefore(outcome, error)) {
                    Log.error(lost(outcome, error.getMessage()), null);
                }
                forget(outcome);
                return CompletableFuture.completedFuture(null);
            }
        });
    }

    /** Returns whether an earlier try, with the response that was dropped since, got through. */
    private static boolean recordedBefore(Outcome outcome, Throwable error) {
        JsonNode record = Errors.record(error);
        return outcome.omitted()
                && Errors.code(error).equals("idempotency_already_settled")
                && record.path("status").asText().equals(outcome.verdict())
                && !record.has("resolution");
    }

    /** Gives the outcomes one more try, unless a node has asked for a long pause, and logs those that are left. */
    CompletableFuture<Void> close() {
        long pause = size() == 0 ? 0 : notBefore - cluster.loop.now();
        CompletableFuture<Void> tried = pause > 2 * PAUSE
                ? CompletableFuture.completedFuture(null)
                : cluster.loop.sleep(pause, new EventLoop.Caller()).thenCompose(none -> flush(1, 2 * PAUSE));
        return tried.handle((none, error) -> {
            synchronized (this) {
                closed = true;
                List.copyOf(outcomes.values()).forEach(outcome -> keep(outcome, 0));
                watchExit(false);
                return null;
            }
        });
    }

    private void watchExit(boolean on) {
        retrying = on;
        atExit.set(on);
    }

    private synchronized void printAll() {
        outcomes.values().forEach(outcome -> System.err.println("onced: " + lost(outcome, "the process ends")));
    }

    private String lost(Outcome outcome, String why) {
        return outcome.id() + " has " + outcome.verdict() + ", but that is not recorded (" + why
                + "): check the record, and settle it with onced resolve -n " + cluster.settings.namespace();
    }
}
