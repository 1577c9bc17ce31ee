package io.github.onced;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/**
 * The batch queues of one node. Each kind of call has its own connections, so that renewals and outcomes never wait behind
 * claims, and claims never behind duplicates that wait for another attempt, or behind abandons.
 */
final class NodeQueues {
    /**
     * The callers of a batch wake up one by one. If there are at least this many, the next batch waits up to
     * FOLLOW_UP_WAIT_MS for their next calls. Otherwise those would come in several small batches, which cost the nodes
     * much more.
     */
    private static final int MIN_CALLERS_TO_AWAIT = 8;

    private static final long FOLLOW_UP_WAIT_MS = 4;

    /** Until then no batch is sent. */
    long batchingDisabledUntil;
    /** When the node last responded, whatever it said. */
    long lastResponseAt;
    /** Counts the decisions that were slow and held others back, since a connection last broke. */
    long slowResponses;

    private final EventLoop loop;
    private final NodeProtocol protocol;
    private final String endpoint;
    private final boolean batching;
    private final BatchQueue claims;
    private final BatchQueue longPolls;
    private final BatchQueue outcomes;
    private final BatchQueue renewals;
    private final BatchQueue others;
    private final BatchQueue abandons;
    private int awaitedCallers; // callers that have their response, and have made no call since
    private Future<?> followUpTimer; // null unless they are waited for

    NodeQueues(EventLoop loop, NodeProtocol protocol, String endpoint, int connections, boolean batching) {
        this.loop = loop;
        this.protocol = protocol;
        this.endpoint = endpoint;
        this.batching = batching;
        int handshakes = batching ? 1 : 2;
        claims = new BatchQueue(loop, this, connections / 4, handshakes, "replays-first");
        longPolls = new BatchQueue(loop, this, connections / 4 - 1, 1, "all");
        outcomes = new BatchQueue(loop, this, connections / 4, handshakes, "all");
        renewals = new BatchQueue(loop, this, connections / 8, 1, "all");
        others = new BatchQueue(loop, this, connections / 8, 1, "all");
        abandons = new BatchQueue(loop, this, 1, 1, "all");
    }

    CompletableFuture<Response> sendWithoutQueueing(BatchQueue.Message message, long timeout, Runnable connected) {
        return protocol.send(endpoint, message, timeout, connected);
    }

    /** Notes how many callers have just got their response from a batch. */
    void holdBatchesForFollowUpCalls(int callers) {
        if (followUpTimer != null) {
            awaitedCallers += callers;
        } else if (callers >= MIN_CALLERS_TO_AWAIT) {
            awaitedCallers = callers;
            followUpTimer = loop.runAfter(FOLLOW_UP_WAIT_MS, this::stopWaitingAndSendBatches);
        }
    }

    /** Returns whether a queue should wait for more calls. Renewals never do. */
    boolean shouldWaitForMoreCalls(BatchQueue queue) {
        return followUpTimer != null && queue != renewals;
    }

    private void stopWaitingAndSendBatches() {
        followUpTimer.cancel(false);
        followUpTimer = null;
        outcomes.sendDueRequests();
        claims.sendDueRequests();
        abandons.sendDueRequests();
    }

    CompletableFuture<Response> enqueue(BatchQueue.CallTry callTry) {
        CompletableFuture<Response> response = enqueueByApiRoute(callTry);
        if (followUpTimer != null && --awaitedCallers <= 0) {
            stopWaitingAndSendBatches();
        }
        return response;
    }

    private CompletableFuture<Response> enqueueByApiRoute(BatchQueue.CallTry callTry) {
        return switch (callTry.message().op()) {
            case "reserve" ->
                callTry.message().longPollMs() > 0 ? enqueueLongPoll(callTry) : claims.enqueue(callTry, batching);
            case "extend" -> renewals.enqueue(callTry, batching);
            case "commit", "fail", "release", "doubt" -> outcomes.enqueue(callTry, batching);
            case "abandon" -> abandons.enqueue(callTry, batching);
            default -> others.enqueue(callTry, false);
        };
    }

    /**
     * A reserve that waits at the node occupies a connection. Under load it is first sent without waiting, since most
     * are no duplicates. If no connection is free, its caller polls.
     */
    private CompletableFuture<Response> enqueueLongPoll(BatchQueue.CallTry callTry) {
        long longPollMs = callTry.message().longPollMs();
        if (batching ? longPolls.isIdle() : !longPolls.areAllConnectionsTaken()) {
            return longPolls.enqueue(withLongPoll(callTry, longPollMs), false);
        }
        long until = loop.nowMillis() + longPollMs;
        return claims.enqueue(withLongPoll(callTry, 0), batching).thenCompose(response -> {
            long left = until - loop.nowMillis();
            return response.textField("code").equals("idempotency_in_flight")
                            && !longPolls.areAllConnectionsTaken()
                            && left > 0
                    ? longPolls.enqueue(withLongPoll(callTry, left), false)
                    : CompletableFuture.completedFuture(response);
        });
    }

    private static BatchQueue.CallTry withLongPoll(BatchQueue.CallTry callTry, long longPollMs) {
        BatchQueue.Message m = callTry.message();
        String body = longPollMs == 0
                ? m.body()
                : "{\"wait\":\"" + longPollMs + "ms\"," + m.body().substring(1);
        return new BatchQueue.CallTry(
                new BatchQueue.Message(m.op(), body, m.notAfter(), longPollMs),
                callTry.timeoutMs(),
                callTry.deadline(),
                callTry.cancellation());
    }
}
