package io.github.onced;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/** Finds the leader's endpoint, by the rules of docs/code/write-a-client.md. A write that goes there saves a hop. */
final class LeaderSearch {
    private static final long ASK_TIMEOUT = 1000;
    private static final long SHUN = 30_000;
    private static final long DETOUR =
            5; // the leader may be so much further away: replays are best at the nearest node
    private static final int FORWARDED = 8;
    private static final int SAMPLES = 5;

    private record Health(boolean leads, long took) {}

    private final EventLoop loop;
    private final Nodes nodes;
    private final EndpointDiscovery discovery;
    private final Map<String, String> names = new HashMap<>(); // ids by endpoint, as they responded last
    private final Set<String> varies = new HashSet<>(); // endpoints that have responded as different nodes
    private final Map<String, Long> shunned = new HashMap<>();
    private String endpoint;
    private int forwarded;
    private long searchAt;
    private long pause = 1000;

    LeaderSearch(EventLoop loop, Nodes nodes, EndpointDiscovery discovery) {
        this.loop = loop;
        this.nodes = nodes;
        this.discovery = discovery;
    }

    /** Returns where writes go first, or null. */
    String endpoint() {
        if (endpoint != null && !usable(endpoint)) {
            endpoint = null;
        }
        return endpoint;
    }

    /** Notes which node has responded at an endpoint. */
    void heard(String base, String name) {
        String before = name.isEmpty() ? null : names.put(base, name);
        if (before != null && !before.equals(name)) {
            varies.add(base);
        }
    }

    void drop(String base) {
        if (base.equals(endpoint)) {
            endpoint = null;
        }
    }

    void shun(String base) {
        shunned.put(base, loop.now() + SHUN);
    }

    /** Counts a write that the preferred endpoint has forwarded, and starts a search if one is due. */
    void follow(String base, String leader) {
        if (++forwarded < FORWARDED || loop.now() < searchAt || endpoint != null || balancer(base)) {
            return;
        }
        forwarded = 0;
        Map<String, String> members = discovery.members;
        // An address that the cluster does not list may be a balancer, which must not be bypassed.
        List<String> candidates = discovery.all.stream()
                .filter(other ->
                        members.containsKey(base) ? leader.equals(members.get(other)) : !members.containsKey(other))
                .filter(other -> !other.equals(base) && usable(other))
                .toList();
        if (!candidates.isEmpty()) {
            searchAt = Long.MAX_VALUE;
            search(base, candidates.iterator());
        }
    }

    private void search(String preferred, Iterator<String> candidates) {
        String base = candidates.next();
        health(base) // this one also connects
                .thenCompose(far -> nearby(base, preferred, far.leads() ? SAMPLES : 0, ASK_TIMEOUT))
                .thenAccept(near -> {
                    if (near && usable(base) && !balancer(preferred)) {
                        endpoint = base;
                        pause = 1000;
                    } else if (candidates.hasNext()) {
                        search(preferred, candidates);
                        return;
                    }
                    forwarded = 0;
                    searchAt = loop.now() + pause;
                    pause = Math.min(2 * pause, 30_000);
                });
    }

    private CompletableFuture<Boolean> nearby(String base, String preferred, int samples, long fastest) {
        if (samples == 0) {
            return CompletableFuture.completedFuture(false);
        }
        return health(preferred)
                .thenCompose(usual -> health(base).thenCompose(far -> {
                    long near = Math.min(fastest, usual.took());
                    return far.leads() && far.took() > near + DETOUR
                            ? nearby(base, preferred, samples - 1, near)
                            : CompletableFuture.completedFuture(far.leads());
                }));
    }

    private CompletableFuture<Health> health(String base) {
        return nodes.ask(base, "/healthz", ASK_TIMEOUT).handle((response, error) -> {
            if (error != null) {
                return new Health(false, ASK_TIMEOUT);
            }
            String name = response.head().node();
            heard(base, name);
            boolean leads = response.status() == 200
                    && !name.isEmpty()
                    && name.equals(response.head().leader());
            return new Health(leads, loop.now() - response.sent());
        });
    }

    private boolean balancer(String base) {
        return Endpoints.hasPath(base)
                || varies.contains(base) && !names.get(base).equals(discovery.members.get(base));
    }

    private boolean usable(String base) {
        return discovery.all.contains(base) && !balancer(base) && shunned.getOrDefault(base, 0L) <= loop.now();
    }
}
