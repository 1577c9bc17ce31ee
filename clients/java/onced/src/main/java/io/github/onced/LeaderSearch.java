package io.github.onced;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/** Finds the leader's endpoint, by the rules of clients/TUNING.md. A write that goes there saves a hop. */
final class LeaderSearch {
    private static final long PING_TIMEOUT_MS = 1000;
    private static final long AVOID_FOR_MS = 30_000;
    // The leader may be this much further away: replays are best at the nearest node.
    private static final long MAX_EXTRA_LATENCY_MS = 5;
    private static final int FORWARDED_WRITES_BEFORE_SEARCH = 8;
    private static final int LATENCY_SAMPLES = 5;

    private record PingResult(boolean isLeader, long latencyMs) {}

    private final EventLoop loop;
    private final Nodes nodes;
    private final EndpointDiscovery discovery;
    private final Map<String, String> nodeIds = new HashMap<>(); // ids by endpoint, as they responded last
    private final Set<String> multiNodeEndpoints = new HashSet<>(); // endpoints that have responded as different nodes
    private final Map<String, Long> avoidUntil = new HashMap<>();
    private String leaderEndpoint;
    private int forwardedWrites;
    private long nextSearchAt;
    private long pause = 1000;

    LeaderSearch(EventLoop loop, Nodes nodes, EndpointDiscovery discovery) {
        this.loop = loop;
        this.nodes = nodes;
        this.discovery = discovery;
    }

    /** Returns where writes go first, or null. */
    String leaderEndpoint() {
        if (leaderEndpoint != null && !isLeaderCandidate(leaderEndpoint)) {
            leaderEndpoint = null;
        }
        return leaderEndpoint;
    }

    /** Notes which node has responded at an endpoint. */
    void recordNodeId(String endpoint, String nodeId) {
        String before = nodeId.isEmpty() ? null : nodeIds.put(endpoint, nodeId);
        if (before != null && !before.equals(nodeId)) {
            multiNodeEndpoints.add(endpoint);
        }
    }

    void forgetIfLeader(String endpoint) {
        if (endpoint.equals(leaderEndpoint)) {
            leaderEndpoint = null;
        }
    }

    void avoidTemporarily(String endpoint) {
        avoidUntil.put(endpoint, loop.nowMillis() + AVOID_FOR_MS);
    }

    /** Counts a write that the preferred endpoint has forwarded, and starts a search if one is due. */
    void searchForLeaderIfDue(String endpoint, String leader) {
        if (++forwardedWrites < FORWARDED_WRITES_BEFORE_SEARCH
                || loop.nowMillis() < nextSearchAt
                || leaderEndpoint != null
                || isLoadBalancer(endpoint)) {
            return;
        }
        forwardedWrites = 0;
        Map<String, String> members = discovery.members;
        // An address that the cluster does not list may be a balancer, which must not be bypassed.
        List<String> candidates = discovery.all.stream()
                .filter(other ->
                        members.containsKey(endpoint) ? leader.equals(members.get(other)) : !members.containsKey(other))
                .filter(other -> !other.equals(endpoint) && isLeaderCandidate(other))
                .toList();
        if (!candidates.isEmpty()) {
            nextSearchAt = Long.MAX_VALUE;
            adoptFirstLowLatencyLeader(endpoint, candidates.iterator());
        }
    }

    private void adoptFirstLowLatencyLeader(String preferred, Iterator<String> candidates) {
        String endpoint = candidates.next();
        pingEndpoint(endpoint) // this one also connects
                .thenCompose(ping -> checkIsLowLatencyLeader(
                        endpoint, preferred, ping.isLeader() ? LATENCY_SAMPLES : 0, PING_TIMEOUT_MS))
                .thenAccept(near -> {
                    if (near && isLeaderCandidate(endpoint) && !isLoadBalancer(preferred)) {
                        leaderEndpoint = endpoint;
                        pause = 1000;
                    } else if (candidates.hasNext()) {
                        adoptFirstLowLatencyLeader(preferred, candidates);
                        return;
                    }
                    forwardedWrites = 0;
                    nextSearchAt = loop.nowMillis() + pause;
                    pause = Math.min(2 * pause, 30_000);
                });
    }

    private CompletableFuture<Boolean> checkIsLowLatencyLeader(
            String endpoint, String preferred, int samples, long fastest) {
        if (samples == 0) {
            return CompletableFuture.completedFuture(false);
        }
        return pingEndpoint(preferred)
                .thenCompose(preferredPing -> pingEndpoint(endpoint).thenCompose(ping -> {
                    long near = Math.min(fastest, preferredPing.latencyMs());
                    return ping.isLeader() && ping.latencyMs() > near + MAX_EXTRA_LATENCY_MS
                            ? checkIsLowLatencyLeader(endpoint, preferred, samples - 1, near)
                            : CompletableFuture.completedFuture(ping.isLeader());
                }));
    }

    private CompletableFuture<PingResult> pingEndpoint(String endpoint) {
        return nodes.sendGetToEndpoint(endpoint, "/healthz", PING_TIMEOUT_MS).handle((response, error) -> {
            if (error != null) {
                return new PingResult(false, PING_TIMEOUT_MS);
            }
            String nodeId = response.headers().node();
            recordNodeId(endpoint, nodeId);
            boolean leads = response.status() == 200
                    && !nodeId.isEmpty()
                    && nodeId.equals(response.headers().leader());
            return new PingResult(leads, loop.nowMillis() - response.sentAt());
        });
    }

    private boolean isLoadBalancer(String endpoint) {
        return Endpoints.hasPath(endpoint)
                || multiNodeEndpoints.contains(endpoint)
                        && !nodeIds.get(endpoint).equals(discovery.members.get(endpoint));
    }

    private boolean isLeaderCandidate(String endpoint) {
        return discovery.all.contains(endpoint)
                && !isLoadBalancer(endpoint)
                && avoidUntil.getOrDefault(endpoint, 0L) <= loop.nowMillis();
    }
}
