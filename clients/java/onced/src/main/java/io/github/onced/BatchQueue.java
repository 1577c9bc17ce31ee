package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.StringJoiner;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/**
 * A queue of tries of one kind for one node. It limits their connections, and joins those that wait into batches. Tries
 * are joined, not calls: budget, retries and failover stay with each call. A slow node gets larger requests, not more:
 * the handshakes of many clients would make a late cluster later.
 */
final class BatchQueue {
    /** For how many milliseconds a request holds back a spare one. Each further one makes that four times as long. */
    private static final long LINGER = 10;
    /** The same for one that is not spare. At this pace the connections last through an outage, in which replays go on. */
    private static final long LONG_LINGER = 640;
    /** So many slow decisions that held others back earn a spare request. A distant cluster needs them. */
    private static final int EARNED_BY = 32;

    private static final int MOST_SPARE = 3;

    private static final int MOST_ITEMS = 128;
    private static final int MOST_CHARACTERS = 64 << 10;
    private static final int LARGEST_ITEM = 16 << 10;

    /**
     * What is sent.
     *
     * @param op a route of the namespace, or a path from the root
     * @param body a JSON object with at least one field, or null for a GET
     * @param notAfter for claims, when the call ends in the cluster's time
     * @param parked how long it may wait at the node for another attempt
     */
    record Message(String op, String body, Instant notAfter, long parked) {}

    /** A try of a call. The node has {@code limit} milliseconds to decide it, and the call ends at the deadline. */
    record Try(Message message, long limit, long deadline, EventLoop.Caller caller) {}

    /** A try whose caller waits. */
    private final class Pending extends CompletableFuture<Response> {
        final Try asked;
        final long queued = loop.now();
        long ends; // 0 until it is sent
        Future<?> timer;
        Runnable leaveRequest = () -> {};

        Pending(Try asked) {
            this.asked = asked;
        }

        /** A try in a long queue does not count against the node while that works the queue off. */
        long end() {
            long length = asked.limit() + asked.message().parked();
            return ends != 0 ? ends : Math.max(queued + length, Math.min(moved + length, asked.deadline()));
        }

        void expire() {
            long left = end() - loop.now();
            if (left > 0) {
                timer = loop.after(left, this::expire);
            } else {
                giveUp(ends == 0 ? "no connection was free in time" : "no response in time");
            }
        }

        void giveUp(String why) {
            if (completeExceptionally(ends == 0 ? new Transport.NotSent(why, null) : new IOException(why))) {
                leaveRequest.run();
            }
        }
    }

    private final EventLoop loop;
    private final NodeQueues link;
    private final int connections;
    private final String mode;
    private final Deque<Pending> joinable = new ArrayDeque<>();
    private final Deque<Pending> single = new ArrayDeque<>();
    private final Deque<Long> began = new ArrayDeque<>(); // of the requests in flight that came from joinable
    private final ConnectionSlots slots;
    private long moved; // when the node last decided a request
    private Future<?> timer;

    BatchQueue(EventLoop loop, NodeQueues link, int connections, int handshakes, String mode) {
        this.loop = loop;
        this.link = link;
        this.connections = connections;
        this.mode = mode;
        slots = new ConnectionSlots(loop, link, connections, handshakes, this::advance);
    }

    boolean idle() {
        return slots.used() == 0 && first(single) == null;
    }

    /** Returns whether a try that goes alone would have to wait for another's response. */
    boolean full() {
        return slots.used() + single.size() >= connections;
    }

    CompletableFuture<Response> send(Try asked, boolean join) {
        Pending pending = new Pending(asked);
        Message message = asked.message();
        pending.timer = loop.after(asked.limit() + message.parked(), pending::expire);
        pending.whenComplete((response, error) -> pending.timer.cancel(false));
        // A try that was sent runs on, because its response says whether there is a claim to release.
        asked.caller().onLeave(() -> {
            if (pending.ends == 0 || message.parked() > 0) {
                pending.giveUp("the call was cancelled");
            }
        });
        boolean fits = join && message.body().length() <= LARGEST_ITEM && asked.limit() >= 5 * LINGER;
        (fits ? joinable : single).add(pending);
        advance();
        return pending;
    }

    /** Sends what may be sent now, the oldest first. */
    void advance() {
        while (true) {
            Pending joins = first(joinable);
            Pending lone = first(single);
            boolean alone = loop.now() < link.aloneUntil;
            long hold = alone || joins == null ? 0 : heldUntil() - loop.now();
            boolean gathers = !alone && joinable.size() < MOST_ITEMS && link.gathers(this);
            boolean joined = joins != null && hold <= 0 && !gathers && (lone == null || joins.queued <= lone.queued);
            if (!joined && lone == null) {
                if (hold > 0) {
                    advanceAfter(Math.min(hold, LINGER));
                }
                return;
            }
            ConnectionSlots.Slot slot = slots.take();
            if (slot == null) {
                if (slots.hasLate()) {
                    advanceAfter(LINGER);
                }
                return;
            }
            if (joined) {
                carry(slot, alone ? List.of(joinable.remove()) : nextBatch(), !alone);
            } else {
                carry(slot, List.of(single.remove()), false);
            }
        }
    }

    private void advanceAfter(long millis) {
        if (timer == null) {
            timer = loop.after(millis, () -> {
                timer = null;
                advance();
            });
        }
    }

    private static Pending first(Deque<Pending> queue) {
        while (!queue.isEmpty() && queue.peek().isDone()) {
            queue.remove();
        }
        return queue.peek();
    }

    private long heldUntil() {
        if (began.size() >= Math.max(2, connections / 2)) {
            return began.getLast() + LONG_LINGER;
        }
        if (began.isEmpty() || joinable.size() >= MOST_ITEMS) {
            return 0;
        }
        long spare = Math.min(link.slow / EARNED_BY, MOST_SPARE);
        long until = began.getLast() + (began.size() > spare ? LONG_LINGER : LINGER << 2 * (began.size() - 1));
        int size = 0;
        for (Pending pending : joinable) {
            if (!pending.isDone()) {
                // A node that decides nothing can still replay, so no try spends more than a quarter of its time here.
                until = Math.min(until, pending.queued + pending.asked.limit() / 4);
                size += pending.asked.message().body().length();
            }
        }
        long soonest = began.getLast() + LINGER;
        return size >= MOST_CHARACTERS ? soonest : Math.max(soonest, until); // waiting cannot make a full batch larger
    }

    private List<Pending> nextBatch() {
        List<Pending> batch = new ArrayList<>();
        for (int size = 0; size < MOST_CHARACTERS && batch.size() < MOST_ITEMS && first(joinable) != null; ) {
            size += joinable.peek().asked.message().body().length();
            batch.add(joinable.remove());
        }
        return batch;
    }

    /** Occupies one connection until the tries are answered. */
    private void carry(ConnectionSlots.Slot slot, List<Pending> tries, boolean holdsBack) {
        Long at = loop.now();
        if (holdsBack) {
            began.add(at);
        }
        request(slot, tries, mode).whenComplete((last, error) -> {
            if (error != null) {
                tries.stream()
                        .filter(pending -> !single.contains(pending))
                        .forEach(pending -> pending.completeExceptionally(EventLoop.unwrap(error)));
            }
            slot.release(error == null);
            boolean held = holdsBack && first(joinable) != null;
            if (error == null && held && last.status() < 500 && loop.now() - at >= LINGER) {
                link.slow++;
            } else if (error != null && !(EventLoop.unwrap(error) instanceof CancellationException)) {
                link.slow = 0; // the connections may all be gone
            }
            if (holdsBack) {
                began.remove(at);
            }
            advance();
        });
    }

    /**
     * Sends tries with the timeout of the most patient one, and returns the last response. The request is late when all of
     * them have given up.
     */
    private CompletableFuture<Response> request(ConnectionSlots.Slot slot, List<Pending> tries, String how) {
        long ends = 0;
        for (Pending pending : tries) {
            pending.ends = pending.end();
            // If the tries of a long queue all went out with no time left, the node would never decide one.
            long useful = Math.min(loop.now() + pending.asked.limit() / 2, pending.asked.deadline());
            ends = Math.max(ends, Math.max(pending.ends, useful));
        }
        Message message = tries.size() == 1 ? tries.get(0).asked.message() : batch(tries, how);
        long timeout = ends - loop.now() - message.parked();
        CompletableFuture<Response> sent = link.send(message, timeout, () -> slot.connected.complete(null));
        Runnable leave = () -> {
            if (message.parked() > 0 && tries.get(0).asked.caller().left) {
                sent.cancel(true); // the node must see that this caller waits no more
            } else if (tries.stream().allMatch(Pending::isDone)) {
                slot.late(sent);
            }
        };
        tries.forEach(pending -> pending.leaveRequest = leave);
        return sent.thenCompose(response -> {
            List<Pending> again = handOut(tries, response, how);
            return again.isEmpty() ? CompletableFuture.completedFuture(response) : request(slot, again, "all");
        });
    }

    private static Message batch(List<Pending> tries, String how) {
        StringJoiner items = new StringJoiner(",", "{\"operations\":[", "]}");
        for (Pending pending : tries) {
            Message m = pending.asked.message();
            String deadline = m.notAfter() == null ? "" : "\"deadline\":\"" + m.notAfter() + "\",";
            items.add("{\"op\":\"" + m.op() + "\"," + deadline + m.body().substring(1));
        }
        return new Message("batch?joined=" + how, items.toString(), null, 0);
    }

    /** Gives each try its response, and returns those that must be sent in another batch. */
    private List<Pending> handOut(List<Pending> tries, Response response, String how) {
        int status = response.status();
        link.responded = loop.now();
        moved = status < 500 ? loop.now() : moved;
        JsonNode results = response.body().path("results");
        if (tries.size() == 1) {
            tries.get(0).complete(response);
            return List.of();
        }
        if (status != 200 || !results.isArray() || results.size() != tries.size()) {
            refuse(tries, response);
            return List.of();
        }
        List<Pending> again = new ArrayList<>();
        int answered = 0;
        for (int i = 0; i < tries.size(); i++) {
            Pending pending = tries.get(i);
            JsonNode body = results.get(i).path("body");
            Response own = new Response(results.get(i).path("status").asInt(), response.head(), body, response.sent());
            if (own.status() == 307 && own.text("again").equals("joined") && !how.equals("all")) {
                again.add(pending);
            } else if (own.status() == 307 || body.path("record").has("responseLeftOut")) {
                single.add(pending);
            } else {
                answered += pending.complete(own) ? 1 : 0;
            }
        }
        link.answered(answered);
        again.removeIf(Pending::isDone);
        return again;
    }

    /** Deals with a batch that has no results. If one try, the size or the route may be why, each is sent alone. */
    private void refuse(List<Pending> tries, Response response) {
        int status = response.status();
        if (status != 503) {
            boolean olderNode = response.text("detail").equals("query: unknown parameter \"joined\"");
            link.aloneUntil = loop.now() + (olderNode ? 30_000 : 1000);
        }
        boolean alone = status >= 400 && status < 500 && status != 429
                || response.text("code").equals("overloaded");
        for (Pending pending : tries) {
            if (alone) {
                // If a node refused it, nothing was applied, and it queues like a new try.
                pending.ends = response.head().node().isEmpty() ? pending.ends : 0;
                single.add(pending);
            } else {
                pending.complete(response);
            }
        }
    }
}
