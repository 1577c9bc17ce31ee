package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;

/** Outcomes that could not be recorded in time. They are sent again until the client is closed. */
final class OutcomeRetryQueue {
    private static final long ROUND_PAUSE_MS = 1000; // between rounds, plus up to as much jitter
    private static final long SEND_TIMEOUT_MS = 10_000; // of one outcome in one round
    private static final int MAX_CONCURRENT_SENDS = 256;
    private static final int MAX_CONCURRENT_BYTES = 2 << 20; // more would share the link until all of them time out

    private final ClusterClient cluster;
    private final int maxOutcomes;
    private final long maxBytes;
    private final Map<String, Outcome> outcomes = new LinkedHashMap<>(); // guarded by this
    private final ExitHook atExit = new ExitHook("onced-unrecorded", this::printLostOutcomes);
    private long queuedBytes;
    private long notBefore; // by Retry-After
    private boolean retrying;
    private boolean closed;

    OutcomeRetryQueue(ClusterClient cluster, int maxOutcomes, long maxBytes) {
        this.cluster = cluster;
        this.maxOutcomes = maxOutcomes;
        this.maxBytes = maxBytes;
    }

    synchronized int size() {
        return outcomes.size();
    }

    /** Queues an outcome, and drops its response if the queue has no space for that. */
    synchronized void add(Outcome outcome, long retryAfter) {
        remove(outcome);
        if (closed || size() >= maxOutcomes) {
            Log.error(
                    lostOutcomeMessage(outcome, closed ? "the client is closed" : size() + " outcomes already wait"),
                    null);
            return;
        }
        boolean fits = outcome.response() == null || queuedBytes + outcome.responseBytes() <= maxBytes;
        if (!fits) {
            cluster.log.warnOnce(
                    "too many results wait for the cluster, so further outcomes are kept without their result");
        }
        Outcome kept = fits ? outcome : outcome.withoutResponse();
        outcomes.put(kept.keyAndFencingTokenLabel(), kept);
        queuedBytes += kept.responseBytes();
        notBefore = cluster.loop.nowMillis() + retryAfter;
        if (!retrying) {
            setRetryingAndExitHook(true);
            scheduleRetry();
        }
    }

    synchronized void remove(Outcome outcome) {
        Outcome kept = outcomes.isEmpty() ? null : outcomes.remove(outcome.keyAndFencingTokenLabel());
        queuedBytes -= kept == null ? 0 : kept.responseBytes();
    }

    private void scheduleRetry() {
        long pause = Math.max(ROUND_PAUSE_MS, notBefore - cluster.loop.nowMillis())
                + ThreadLocalRandom.current().nextLong(ROUND_PAUSE_MS);
        cluster.loop.runAfter(
                pause,
                () -> resendUntilOneIsUndecided(1, SEND_TIMEOUT_MS).whenComplete((none, error) -> {
                    if (size() > 0) {
                        scheduleRetry();
                    } else {
                        setRetryingAndExitHook(false);
                    }
                }));
    }

    /** Sends outcomes until one gets no decision. It begins with one, so an outage costs one call in each round. */
    private synchronized CompletableFuture<Void> resendUntilOneIsUndecided(int count, long timeout) {
        if (outcomes.isEmpty()) {
            return CompletableFuture.completedFuture(null);
        }
        long deadline = cluster.loop.nowMillis() + timeout;
        List<Outcome> batch = oldestOutcomes(count);
        // Before a failure is sent, a response must show whether the cluster was restored.
        CompletableFuture<?> generationChecked =
                batch.stream().anyMatch(outcome -> outcome.op().equals("fail"))
                        ? cluster.getNamespace(null, deadline, true)
                        : CompletableFuture.completedFuture(null);
        return EventLoop.handleAndCompose(
                        generationChecked,
                        (none, error) -> Errors.isUnavailableOrUnauthorized(error)
                                ? CompletableFuture.<Void>failedFuture(error)
                                : CompletableFuture.allOf(batch.stream()
                                        .map(outcome -> resend(outcome, deadline))
                                        .toArray(CompletableFuture<?>[]::new)))
                .thenCompose(
                        none -> cluster.loop.submit(() -> resendUntilOneIsUndecided(MAX_CONCURRENT_SENDS, timeout)));
    }

    /** Returns what is sent together next. */
    synchronized List<Outcome> oldestOutcomes(int count) {
        List<Outcome> oldest = new ArrayList<>();
        long bytes = 0;
        for (Outcome outcome : outcomes.values()) {
            if (oldest.size() == count || bytes >= MAX_CONCURRENT_BYTES) {
                break;
            }
            oldest.add(outcome);
            bytes += outcome.responseBytes();
        }
        return oldest;
    }

    private CompletableFuture<Void> resend(Outcome outcome, long deadline) {
        // A restored cluster may have forgotten a later attempt that succeeded.
        boolean outdated = outcome.op().equals("fail") && cluster.nodes.protocol.generation > outcome.generation();
        CompletableFuture<Void> sent = outdated
                ? CompletableFuture.failedFuture(new IllegalStateException("the cluster was restored from a backup"))
                : cluster.sendOutcome(outcome, deadline, true);
        return EventLoop.handleAndCompose(sent, (none, error) -> {
            synchronized (this) {
                if (!outcomes.containsKey(outcome.keyAndFencingTokenLabel())) { // it was settled by hand meanwhile
                    return CompletableFuture.completedFuture(null);
                }
                if (Errors.isUnavailableOrUnauthorized(error)) {
                    // To the end of the queue, so that it cannot block the others.
                    add(
                            outcomes.get(outcome.keyAndFencingTokenLabel()),
                            ((Refused) error).retryAfter().toMillis());
                    return CompletableFuture.failedFuture(error);
                }
                if (error != null && !wasRecordedByEarlierTry(outcome, error)) {
                    Log.error(lostOutcomeMessage(outcome, error.getMessage()), null);
                }
                remove(outcome);
                return CompletableFuture.completedFuture(null);
            }
        });
    }

    /** Returns whether an earlier try, with the response that was dropped since, got through. */
    private static boolean wasRecordedByEarlierTry(Outcome outcome, Throwable error) {
        JsonNode record = Errors.keyRecordOf(error);
        return outcome.omitted()
                && Errors.codeOf(error).equals("idempotency_already_settled")
                && record.path("status").asText().equals(outcome.verdict())
                && !record.has("resolution");
    }

    /** Gives the outcomes one more try, unless a node has asked for a long pause, and logs those that are left. */
    CompletableFuture<Void> flushAndClose() {
        long pause = size() == 0 ? 0 : notBefore - cluster.loop.nowMillis();
        CompletableFuture<Void> tried = pause > 2 * ROUND_PAUSE_MS
                ? CompletableFuture.completedFuture(null)
                : cluster.loop
                        .sleep(pause, new EventLoop.Cancellation())
                        .thenCompose(none -> resendUntilOneIsUndecided(1, 2 * ROUND_PAUSE_MS));
        return tried.handle((none, error) -> {
            synchronized (this) {
                closed = true;
                List.copyOf(outcomes.values()).forEach(outcome -> add(outcome, 0));
                setRetryingAndExitHook(false);
                return null;
            }
        });
    }

    private void setRetryingAndExitHook(boolean on) {
        retrying = on;
        atExit.setEnabled(on);
    }

    private synchronized void printLostOutcomes() {
        outcomes.values()
                .forEach(outcome -> System.err.println("onced: " + lostOutcomeMessage(outcome, "the process ends")));
    }

    private String lostOutcomeMessage(Outcome outcome, String why) {
        return outcome.keyAndFencingTokenLabel() + " has " + outcome.verdict() + ", but that is not recorded (" + why
                + "): check the record, and settle it with onced resolve -n " + cluster.settings.namespace();
    }
}
