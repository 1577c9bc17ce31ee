package io.github.onced;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.PriorityQueue;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Attempts that may hold a key, although their work never began and never will. Each is abandoned in the background until
 * the cluster has decided, so that its key needs no operator.
 */
final class AbandonQueue {
    private static final int AT_ONCE = 128;
    private static final long PACE = 50; // between rounds
    private static final long PAUSE = 1000; // in its place while the cluster has trouble, and up to as much again
    private static final long LONGEST_PAUSE = 60_000;
    private static final long TIMEOUT = 10_000; // of one round
    private static final Duration UNDATED = Duration.ofSeconds(30); // a reserve without a deadline may be so late
    private static final Set<String> OUTCOMES = Set.of("released", "doubted", "unclaimed");

    private static final class Unused {
        final String key;
        final String attemptId;
        final SentTries tries;
        long limit; // until when close waits for it, and a cluster below level 6 is tried
        Runnable byReserve; // gives it back to such a cluster
        int unclaimed; // how often the cluster has said so
        long due;
        long pause = PACE;

        Unused(String key, String attemptId, SentTries tries) {
            this.key = key;
            this.attemptId = attemptId;
            this.tries = tries;
        }
    }

    private final ClusterClient cluster;
    private final EventLoop loop;
    private final int most;
    private final Set<Unused> all = new LinkedHashSet<>(); // guarded by this; the rest belongs to the loop
    private final Queue<Unused> waiting = new PriorityQueue<>(Comparator.comparingLong(unused -> unused.due));
    private final ExitHook atExit = new ExitHook("onced-unused", this::printAll);
    private Future<?> timer;
    private boolean sending;
    private boolean failing;
    private boolean closed;
    private long notBefore;
    private long olderUntil;

    AbandonQueue(ClusterClient cluster, int most) {
        this.cluster = cluster;
        this.loop = cluster.loop;
        this.most = most;
    }

    synchronized int size() {
        return all.size();
    }

    /** Returns whether one is recent and open. A first "unclaimed" may have overtaken the reserve, so it takes two. */
    synchronized boolean areAwaited() {
        long now = loop.now();
        return all.stream().anyMatch(unused -> unused.unclaimed < 2 && now < unused.limit);
    }

    /**
     * Keeps an attempt whose reserve may have been applied.
     *
     * @param reserve what to send to a cluster below level 6 before a release, or null to leave the key alone there
     */
    void keep(Call call, String attemptId, SentTries tries, String reserve) {
        Call bare = call.bare();
        Unused unused = new Unused(call.key, attemptId, tries);
        unused.limit = cluster.settleDeadline();
        unused.byReserve = reserve == null ? () -> {} : () -> reserveAndRelease(unused, bare, reserve);
        add(unused);
    }

    /** Keeps an attempt that was granted its key, and could not release it in time. */
    void keep(String key, String attemptId, long generation) {
        Unused unused = new Unused(key, attemptId, new SentTries(generation));
        unused.byReserve = () -> log(unused, "the cluster was away for too long");
        add(unused);
    }

    private synchronized void add(Unused unused) {
        if (loop.now() < olderUntil) {
            unused.byReserve.run();
        } else if (closed || all.size() >= most) {
            log(unused, closed ? "the client is closed" : most + " such keys already wait");
        } else {
            all.add(unused);
            atExit.set(true);
            askAt(unused, loop.now());
            schedule();
        }
    }

    private void askAt(Unused unused, long moment) {
        unused.due = moment;
        waiting.add(unused);
    }

    private synchronized void forget(Unused unused) {
        all.remove(unused);
        atExit.set(!all.isEmpty());
    }

    private void schedule() {
        if (timer != null) {
            timer.cancel(false);
        }
        if (!sending && !closed && !waiting.isEmpty()) {
            timer = loop.after(Math.max(notBefore, waiting.peek().due) - loop.now(), this::round);
        }
    }

    /** While the cluster does not decide, a round has one call. Kept outcomes slow the rounds, so that they go first. */
    private void round() {
        List<Unused> some = new ArrayList<>();
        while (some.size() < (failing ? 1 : AT_ONCE) && !waiting.isEmpty() && waiting.peek().due <= loop.now()) {
            some.add(waiting.remove());
        }
        sending = true;
        failing = failing && some.isEmpty();
        CompletableFuture.allOf(some.stream().map(this::abandon).toArray(CompletableFuture<?>[]::new))
                .whenComplete((none, error) -> {
                    boolean slow = failing || cluster.backlog.size() > 0;
                    long pause = slow ? PAUSE + ThreadLocalRandom.current().nextLong(PAUSE) : PACE;
                    notBefore = Math.max(notBefore, loop.now() + pause);
                    sending = false;
                    schedule();
                });
    }

    private CompletableFuture<?> abandon(Unused unused) {
        if (loop.now() < olderUntil) {
            fallBack(unused);
            return CompletableFuture.completedFuture(null);
        }
        long deadline = loop.now() + TIMEOUT;
        CompletableFuture<Response> first = send(unused, deadline);
        return EventLoop.then(first, (response, error) -> proxyLacksRoute(error) ? checkProxy(unused, deadline) : first)
                .whenComplete((response, error) -> read(unused, response, EventLoop.unwrap(error)));
    }

    private CompletableFuture<Response> send(Unused unused, long deadline) {
        String body = Json.object()
                .put("key", unused.key)
                .put("attemptId", unused.attemptId)
                .put("generation", unused.tries.generation)
                .toString();
        return cluster.nodes
                .call("abandon", unused.key, body, deadline, r -> OUTCOMES.contains(r.text("outcome")))
                .oneRound(true)
                .send();
    }

    /**
     * Tells a proxy that lacks the route from one that has no node to send to, which may respond with 404 as well. It asks
     * with a reserve without a key, which every node refuses.
     */
    private CompletableFuture<Response> checkProxy(Unused unused, long deadline) {
        String body =
                Json.object().put("key", "").put("attemptId", unused.attemptId).toString();
        CompletableFuture<Response> refusal = cluster.nodes
                .call("reserve", unused.key, body, deadline, any -> false)
                .oneRound(true)
                .send();
        return EventLoop.then(refusal, (none, error) -> {
            if (Errors.temporary(error) || proxyLacksRoute(error)) {
                throw Errors.refused("idempotency_unavailable", unused.key, "the proxy reaches no node", null);
            }
            return send(unused, deadline); // the nodes may have returned just now
        });
    }

    private synchronized void read(Unused unused, Response response, Throwable error) {
        if (closed) {
            return;
        }
        if (error == null && response.text("outcome").equals("unclaimed")) {
            unclaimed(unused, NodeProtocol.instant(response.head().time()));
        } else if (error == null) {
            forget(unused);
        } else if (Errors.temporary(error) && !proxyLacksRoute(error)) {
            failing = true;
            long told = ((Refused) error).retryAfter().toMillis();
            notBefore = Math.max(notBefore, loop.now() + Math.min(told, LONGEST_PAUSE));
            askAt(unused, loop.now());
        } else if (isOlder(error) || proxyLacksRoute(error)) {
            olderUntil = loop.now() + ClusterClient.OLDER_FOR;
            fallBack(unused);
        } else {
            forget(unused);
            log(unused, error.getMessage());
        }
    }

    /** The reserve may still arrive until its deadline. That can be far off, so the cluster is also asked before then. */
    private void unclaimed(Unused unused, Instant time) {
        SentTries tries = unused.tries;
        long left = LONGEST_PAUSE;
        if (time != null) {
            if (tries.undated) {
                tries.undated = false;
                tries.add(time.plus(UNDATED));
            }
            if (time.isAfter(tries.latest)) {
                forget(unused);
                return;
            }
            left = Duration.between(time, tries.latest).toMillis() + PACE;
        }
        unused.unclaimed++;
        askAt(unused, loop.now() + Math.min(left, unused.pause));
        unused.pause = Math.min(20 * unused.pause, LONGEST_PAUSE);
    }

    private static boolean proxyLacksRoute(Throwable error) {
        return error != null
                && error.getCause() instanceof Nodes.Stranger proxy
                && Set.of(403, 404, 405).contains(proxy.status);
    }

    private static boolean isOlder(Throwable error) {
        String code = Errors.code(error);
        return code.equals("upgrade_needed")
                || code.equals("route_not_found")
                || code.equals("invalid_request") && error.getMessage().contains("op must be");
    }

    private void fallBack(Unused unused) {
        unused.byReserve.run();
        forget(unused);
    }

    /** A reserve can make a claim, and take over another holder's. So it is sent only for a short time. */
    private void reserveAndRelease(Unused unused, Call call, String reserve) {
        if (loop.now() >= unused.limit) {
            log(unused, "the cluster was away for too long");
            return;
        }
        CompletableFuture<Response> again = cluster.nodes
                .call("reserve", call.key, reserve, unused.limit, ReserveCall.decides(call.key, unused.attemptId))
                .send();
        cluster.background(EventLoop.then(again, (response, error) -> {
            if (Errors.temporary(error)) {
                log(unused, error.getMessage());
            }
            return error == null && response.status() == 201
                    ? new LeaseKeeper(cluster, call, response).giveUp(null)
                    : CompletableFuture.completedFuture(null);
        }));
    }

    /** Logs those that are left. */
    synchronized CompletableFuture<Void> close() {
        closed = true;
        all.forEach(unused -> log(unused, "the client is closed"));
        all.clear();
        waiting.clear();
        atExit.set(false);
        schedule();
        return CompletableFuture.completedFuture(null);
    }

    private synchronized void printAll() {
        all.forEach(unused -> System.err.println("onced: " + dropped(unused, "the process ends")));
    }

    private void log(Unused unused, String why) {
        Log.warnOfKey(dropped(unused, why));
    }

    private String dropped(Unused unused, String why) {
        return unused.key + " may be claimed for a call that ran nothing, and could not be released (" + why
                + "): if it becomes uncertain, check the record, and settle it with onced resolve -n "
                + cluster.settings.namespace();
    }
}
