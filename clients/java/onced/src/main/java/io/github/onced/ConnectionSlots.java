package io.github.onced;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/**
 * The connections of a lane. A handshake costs a node more than a call, and most when it is slow already. So few are
 * under way at once, and a request that nobody waits for any more keeps its connection: its late response frees that for
 * the next one.
 */
final class ConnectionSlots {
    /** A node that has stopped responding gets a request so often, and a late request is ended for another so often. */
    private static final long PROBE = 2000;
    /** For so long after its tries have ended, a request keeps its connection. A reserve must not come later than {@link AbandonQueue} expects. */
    private static final long GRACE = 20_000;

    /** The right to use one connection. */
    final class Slot {
        /** It completes in any thread. */
        final CompletableFuture<Void> connected = new CompletableFuture<>();

        private CompletableFuture<?> late; // the request, once nobody waits for it
        private long lateSince;
        private Future<?> timer;
        private boolean watched;

        /** Says that all tries of the request have timed out. */
        void late(CompletableFuture<?> request) {
            if (late == null && !request.isDone()) {
                late = request;
                lateSince = loop.now();
                timer = loop.after(GRACE, () -> request.cancel(true));
                loop.run(wake);
            }
        }

        /** After a response, the connection is there for the next request. */
        void release(boolean responded) {
            if (timer != null) {
                timer.cancel(false);
            }
            if (used.remove(this) && responded) {
                spare++;
            }
        }
    }

    private final EventLoop loop;
    private final NodeQueues link;
    private final int most;
    private final int handshakes;
    private final Runnable wake;
    private final List<Slot> used = new ArrayList<>(); // the oldest first
    private int spare; // connections that have become free during the handshakes under way
    private long probeAt;

    /** Wake is run on the loop when a refused {@link #take} may succeed, unless that is because of a release. */
    ConnectionSlots(EventLoop loop, NodeQueues link, int most, int handshakes, Runnable wake) {
        this.loop = loop;
        this.link = link;
        this.most = most;
        this.handshakes = handshakes;
        this.wake = wake;
    }

    int used() {
        return used.size();
    }

    /** Returns whether time alone can make a refused {@link #take} succeed. */
    boolean hasLate() {
        return used.stream().anyMatch(slot -> slot.late != null);
    }

    /** Returns a slot, or null if no request may begin now. */
    Slot take() {
        int connecting = 0;
        boolean silent = false;
        for (Slot slot : used) {
            connecting += slot.connected.isDone() ? 0 : 1;
            silent |= slot.late != null && slot.lateSince > link.responded;
        }
        spare = connecting == 0 ? 0 : spare;
        boolean waitsForHandshake = connecting >= handshakes && spare == 0;
        boolean blocked = waitsForHandshake || used.size() >= most;
        if (blocked || silent) {
            if (loop.now() < probeAt || blocked && !endLate(waitsForHandshake)) {
                if (waitsForHandshake) {
                    watchHandshakes();
                }
                return null;
            }
            probeAt = loop.now() + PROBE;
        } else if (connecting >= handshakes) {
            spare--;
        }
        Slot slot = new Slot();
        used.add(slot);
        return slot;
    }

    /** Ends the oldest late request, whose connection may be dead. Returns whether there was one. */
    private boolean endLate(boolean inHandshake) {
        for (Slot slot : used) {
            if (slot.late != null && !(inHandshake && slot.connected.isDone())) {
                slot.release(false);
                loop.run(() -> slot.late.cancel(true));
                return true;
            }
        }
        return false;
    }

    private void watchHandshakes() {
        for (Slot slot : used) {
            if (!slot.watched) { // if it has connected just now, this wakes the lane at once
                slot.watched = true;
                slot.connected.thenRun(() -> loop.run(wake));
            }
        }
    }
}
