package io.github.onced;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/**
 * The connections to one node. Each kind of call has its own share, so that renewals and outcomes never wait behind
 * claims, and claims never behind duplicates that wait for another attempt, or behind claims that are given back.
 */
final class NodeQueues {
    /**
     * The callers of a batch wake up one by one. If there are so many, the next batch waits for their next calls, but for
     * at most GATHER milliseconds: otherwise they would come in several small batches, which cost the nodes much more.
     */
    private static final int CROWD = 8;

    private static final long GATHER = 4;

    /** Until then no batch is sent. */
    long aloneUntil;
    /** When the node last responded, whatever it said. */
    long responded;
    /** Counts the decisions that were slow and held others back, since a connection last broke. */
    long slow;

    private final EventLoop loop;
    private final NodeProtocol protocol;
    private final String base;
    private final boolean batching;
    private final BatchQueue claims;
    private final BatchQueue waits;
    private final BatchQueue outcomes;
    private final BatchQueue renewals;
    private final BatchQueue others;
    private final BatchQueue abandons;
    private int awaited; // callers that have their response, and have made no call since
    private Future<?> gathering; // null unless they are waited for

    NodeQueues(EventLoop loop, NodeProtocol protocol, String base, int connections, boolean batching) {
        this.loop = loop;
        this.protocol = protocol;
        this.base = base;
        this.batching = batching;
        int handshakes = batching ? 1 : 2;
        claims = new BatchQueue(loop, this, connections / 4, handshakes, "replays-first");
        waits = new BatchQueue(loop, this, connections / 4 - 1, 1, "all");
        outcomes = new BatchQueue(loop, this, connections / 4, handshakes, "all");
        renewals = new BatchQueue(loop, this, connections / 8, 1, "all");
        others = new BatchQueue(loop, this, connections / 8, 1, "all");
        abandons = new BatchQueue(loop, this, 1, 1, "all");
    }

    CompletableFuture<Response> send(BatchQueue.Message message, long timeout, Runnable connected) {
        return protocol.send(base, message, timeout, connected);
    }

    /** Reports that a batch has answered so many callers. */
    void answered(int callers) {
        if (gathering != null) {
            awaited += callers;
        } else if (callers >= CROWD) {
            awaited = callers;
            gathering = loop.after(GATHER, this::gathered);
        }
    }

    /** Returns whether a lane should wait for more calls. Renewals never do. */
    boolean gathers(BatchQueue lane) {
        return gathering != null && lane != renewals;
    }

    private void gathered() {
        gathering.cancel(false);
        gathering = null;
        outcomes.advance();
        claims.advance();
        abandons.advance();
    }

    CompletableFuture<Response> exchange(BatchQueue.Try asked) {
        CompletableFuture<Response> response = enqueue(asked);
        if (gathering != null && --awaited <= 0) {
            gathered();
        }
        return response;
    }

    private CompletableFuture<Response> enqueue(BatchQueue.Try asked) {
        return switch (asked.message().op()) {
            case "reserve" -> asked.message().parked() > 0 ? await(asked) : claims.send(asked, batching);
            case "extend" -> renewals.send(asked, batching);
            case "commit", "fail", "release", "doubt" -> outcomes.send(asked, batching);
            case "abandon" -> abandons.send(asked, batching);
            default -> others.send(asked, false);
        };
    }

    /**
     * A reserve that waits at the node occupies a connection. Under load it is first sent without waiting, since most
     * are no duplicates. If no connection is free, its caller polls.
     */
    private CompletableFuture<Response> await(BatchQueue.Try asked) {
        long parked = asked.message().parked();
        if (batching ? waits.idle() : !waits.full()) {
            return waits.send(parking(asked, parked), false);
        }
        long until = loop.now() + parked;
        return claims.send(parking(asked, 0), batching).thenCompose(response -> {
            long left = until - loop.now();
            return response.text("code").equals("idempotency_in_flight") && !waits.full() && left > 0
                    ? waits.send(parking(asked, left), false)
                    : CompletableFuture.completedFuture(response);
        });
    }

    private static BatchQueue.Try parking(BatchQueue.Try asked, long parked) {
        BatchQueue.Message m = asked.message();
        String body = parked == 0
                ? m.body()
                : "{\"wait\":\"" + parked + "ms\"," + m.body().substring(1);
        return new BatchQueue.Try(
                new BatchQueue.Message(m.op(), body, m.notAfter(), parked),
                asked.limit(),
                asked.deadline(),
                asked.caller());
    }
}
