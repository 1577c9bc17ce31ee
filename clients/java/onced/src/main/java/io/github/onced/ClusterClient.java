package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;

/** Settles keys, and keeps count of what the client does in the background. */
final class ClusterClient {
    /** For so long a cluster that has refused something new is taken for an older one. */
    static final long OLDER_FOR = 60_000;

    private static final int LARGEST = 1 << 20; // what a node accepts in one call
    private static final Map<String, String> OUTCOMES = Map.of(
            "commit", "committed", "fail", "failed", "release", "released", "extend", "extended", "doubt", "doubted");

    final EventLoop loop;
    final Log log;
    final Settings settings;
    final Nodes nodes;
    final OutcomeRetryQueue backlog;
    final AbandonQueue unused;
    final UnhashedFieldChecker blindSpots;
    final AtomicInteger inBackground = new AtomicInteger();
    volatile long noSentKeyUntil;

    ClusterClient(EventLoop loop, Log log, Transport transport, Settings settings) {
        this.loop = loop;
        this.log = log;
        this.settings = settings;
        nodes = new Nodes(loop, transport, settings);
        backlog = new OutcomeRetryQueue(this, 100_000, 32 << 20);
        unused = new AbandonQueue(this, 100_000);
        blindSpots = new UnhashedFieldChecker(log);
    }

    long settleDeadline() {
        return loop.now() + settings.settleTimeout();
    }

    /** Makes close wait for a task. */
    <T> CompletableFuture<T> background(CompletableFuture<T> task) {
        inBackground.incrementAndGet();
        task.whenComplete((value, error) -> inBackground.decrementAndGet());
        return task;
    }

    /** Returns whether close has nothing to wait for in the background. */
    boolean isIdle() {
        return inBackground.get() == 0 && !unused.areAwaited();
    }

    /** Sends a call that has a fencing token. */
    CompletableFuture<Response> settle(String op, String key, String body, long deadline, boolean oneRound) {
        return nodes.call(
                        op,
                        key,
                        body,
                        deadline,
                        response -> response.text("outcome").equals(OUTCOMES.get(op))
                                && response.body()
                                        .path("record")
                                        .path("key")
                                        .asText()
                                        .equals(key)
                                && (!op.equals("extend") || response.body().has("leaseRemainingMs")))
                .oneRound(oneRound)
                .send();
    }

    /** Reads the record of a key. */
    CompletableFuture<JsonNode> read(String key) {
        long deadline = loop.now() + settings.budget();
        return nodes.call(
                        "records/" + key,
                        key,
                        null,
                        deadline,
                        response -> response.text("key").equals(key))
                .send()
                .thenApply(Response::body);
    }

    /** Reads the namespace, for a call with this key. */
    CompletableFuture<Response> namespace(String key, long deadline, boolean oneRound) {
        return nodes.call("", key, null, deadline, response -> response.body().has("policy"))
                .oneRound(oneRound)
                .send();
    }

    /** Records an outcome. If the cluster is unavailable it fails, and the backlog keeps the outcome. */
    CompletableFuture<Void> conclude(Outcome outcome) {
        return record(outcome, settleDeadline(), false).whenComplete((none, error) -> {
            if (error == null) {
                backlog.forget(outcome);
            } else if (Errors.temporary(EventLoop.unwrap(error))) {
                backlog.keep(
                        outcome,
                        ((Refused) EventLoop.unwrap(error)).retryAfter().toMillis());
            }
        });
    }

    /** Sends an outcome, without its response if that does not fit: the work was done, and the record must say so. */
    CompletableFuture<Void> record(Outcome outcome, long deadline, boolean oneRound) {
        if (outcome.size() > LARGEST) {
            warnOfOmission(outcome);
            return record(outcome.withoutResponse(), deadline, oneRound);
        }
        return EventLoop.then(
                settle(outcome.op(), outcome.key(), outcome.body(), deadline, oneRound), (response, error) -> {
                    String code = Errors.code(error);
                    if (outcome.response() != null
                            && (code.equals("request_too_large") || code.equals("invalid_request"))) {
                        return record(outcome.withoutResponse(), deadline, oneRound)
                                .thenRun(() -> warnOfOmission(outcome));
                    }
                    if (error != null) {
                        return CompletableFuture.failedFuture(error);
                    }
                    JsonNode record = response.body().get("record");
                    if (outcome.response() != null
                            && record.path("responseOmitted").asBoolean()) {
                        warnOfOmission(outcome);
                    }
                    warnOfRedaction(record);
                    return CompletableFuture.completedFuture(null);
                });
    }

    private void warnOfOmission(Outcome outcome) {
        log.warn(
                "a result is too large or too deep to be kept, so a retry does not get it: see the namespace's maxResponseBytes",
                outcome.key() + ", " + outcome.size() + " characters");
    }

    void warnOfRedaction(JsonNode record) {
        if (!record.path("redacted").isEmpty()) {
            log.warn(
                    "a retry of the operation \"" + record.path("operation").asText()
                            + "\" gets [REDACTED] in its result." + " To store secrets: onced ns set "
                            + settings.namespace() + " --redact=false",
                    "at " + record.get("redacted"));
        }
    }
}
