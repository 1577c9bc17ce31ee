package io.github.onced;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/**
 * The connections of a batch queue. A handshake costs a node more than a call, most of all when the node is slow. So
 * few handshakes run at once, and an overdue request, for which nobody waits any more, keeps its connection. When its
 * response arrives, the next request reuses that connection.
 */
final class ConnectionSlots {
    /** How often a silent node gets a request, and how often an overdue request is cancelled to free its slot. */
    private static final long PROBE_INTERVAL_MS = 2000;
    /**
     * How long an overdue request keeps its connection. A reserve must not arrive later than {@link AbandonQueue}
     * expects.
     */
    private static final long OVERDUE_GRACE_MS = 20_000;

    /** The right to use one connection. */
    final class Slot {
        /** It completes in any thread. */
        final CompletableFuture<Void> connected = new CompletableFuture<>();

        private CompletableFuture<?> overdueRequest; // the request, once nobody waits for it
        private long overdueSince;
        private Future<?> timer;
        private boolean watched;

        /** Says that all tries of the request have timed out. */
        void markOverdueAndScheduleCancel(CompletableFuture<?> request) {
            if (overdueRequest == null && !request.isDone()) {
                overdueRequest = request;
                overdueSince = loop.nowMillis();
                timer = loop.runAfter(OVERDUE_GRACE_MS, () -> request.cancel(true));
                loop.runSoon(wakeQueue);
            }
        }

        /** After a response, the connection is there for the next request. */
        void release(boolean responded) {
            if (timer != null) {
                timer.cancel(false);
            }
            if (used.remove(this) && responded) {
                freedConnections++;
            }
        }
    }

    private final EventLoop loop;
    private final NodeQueues node;
    private final int maxConnections;
    private final int maxHandshakes;
    private final Runnable wakeQueue;
    private final List<Slot> used = new ArrayList<>(); // the oldest first
    private int freedConnections; // connections that have become free during the handshakes under way
    private long nextProbeAt;

    /** {@code wakeQueue} runs on the loop when a refused {@link #tryAcquire} may succeed, except after a release. */
    ConnectionSlots(EventLoop loop, NodeQueues node, int maxConnections, int maxHandshakes, Runnable wakeQueue) {
        this.loop = loop;
        this.node = node;
        this.maxConnections = maxConnections;
        this.maxHandshakes = maxHandshakes;
        this.wakeQueue = wakeQueue;
    }

    int usedCount() {
        return used.size();
    }

    /** Returns whether time alone can make a refused {@link #tryAcquire} succeed. */
    boolean hasOverdueRequest() {
        return used.stream().anyMatch(slot -> slot.overdueRequest != null);
    }

    /** Returns a slot, or null if no request may begin now. */
    Slot tryAcquire() {
        int connecting = 0;
        boolean silent = false;
        for (Slot slot : used) {
            connecting += slot.connected.isDone() ? 0 : 1;
            silent |= slot.overdueRequest != null && slot.overdueSince > node.lastResponseAt;
        }
        freedConnections = connecting == 0 ? 0 : freedConnections;
        boolean waitsForHandshake = connecting >= maxHandshakes && freedConnections == 0;
        boolean blocked = waitsForHandshake || used.size() >= maxConnections;
        if (blocked || silent) {
            if (loop.nowMillis() < nextProbeAt || blocked && !cancelOldestOverdueRequest(waitsForHandshake)) {
                if (waitsForHandshake) {
                    wakeQueueAfterHandshakes();
                }
                return null;
            }
            nextProbeAt = loop.nowMillis() + PROBE_INTERVAL_MS;
        } else if (connecting >= maxHandshakes) {
            freedConnections--;
        }
        Slot slot = new Slot();
        used.add(slot);
        return slot;
    }

    /** Cancels the oldest overdue request, whose connection may be dead. Returns whether there was one. */
    private boolean cancelOldestOverdueRequest(boolean inHandshake) {
        for (Slot slot : used) {
            if (slot.overdueRequest != null && !(inHandshake && slot.connected.isDone())) {
                slot.release(false);
                loop.runSoon(() -> slot.overdueRequest.cancel(true));
                return true;
            }
        }
        return false;
    }

    private void wakeQueueAfterHandshakes() {
        for (Slot slot : used) {
            if (!slot.watched) { // if it has connected just now, this wakes the queue at once
                slot.watched = true;
                slot.connected.thenRun(() -> loop.runSoon(wakeQueue));
            }
        }
    }
}
