package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/**
 * The endpoints of a client: those that it was given, and those that the cluster lists. A listed address may be out of
 * reach, for example behind a firewall. So a call fails over to one only if it has just responded.
 */
final class EndpointDiscovery {
    private static final long TIMEOUT_MS = 2000;
    private static final long VERIFIED_FOR_MS = 2000; // how long a response shows that an address can be reached
    private static final long PING_INTERVAL_MS = 500;

    final List<String> configured;
    /** The given endpoints, then the listed ones. */
    List<String> all;
    /** The ids of the listed members, by endpoint. */
    Map<String, String> members = Map.of();
    /** Whether the members have been asked for, or never will be. */
    boolean membersRequested;

    private final EventLoop loop;
    private final Nodes nodes;
    private final boolean hasToken;
    private final Map<String, Long> lastResponseAt = new HashMap<>();
    private final Map<String, Long> nextPingAt = new HashMap<>();
    private int pingsInFlight;
    private CompletableFuture<Void> pingResult = new CompletableFuture<>();
    private long nextDiscoveryAt;
    private long pause = 1000;
    private String membersTag; // the Onced-Members of the response after which the members were learned

    EndpointDiscovery(EventLoop loop, Nodes nodes, Settings settings) {
        this.loop = loop;
        this.nodes = nodes;
        hasToken = settings.hasToken();
        configured = settings.endpoints();
        all = configured;
        membersRequested = !settings.discovery();
        nextDiscoveryAt = membersRequested ? Long.MAX_VALUE : 0;
    }

    void markReachable(String endpoint) {
        lastResponseAt.put(endpoint, loop.nowMillis());
    }

    void markUnverified(String endpoint) {
        lastResponseAt.remove(endpoint);
    }

    /** Returns the endpoints that a call which began at that moment may wait for, in a circle from the first. */
    List<String> usableInTryOrder(String first, long began) {
        List<String> ordered = new ArrayList<>(all);
        Collections.rotate(ordered, -Math.max(0, all.indexOf(first)));
        ordered.removeIf(endpoint -> !isConfiguredOrRecentlyReached(endpoint, began));
        return ordered;
    }

    private boolean isConfiguredOrRecentlyReached(String endpoint, long began) {
        return configured.contains(endpoint) || lastResponseAt.getOrDefault(endpoint, 0L) >= began - VERIFIED_FOR_MS;
    }

    /** Checks the other addresses. Returns a future for the first success or the end of all, or null if none runs. */
    CompletableFuture<Void> pingUnverifiedEndpoints(long began) {
        for (String endpoint : all) {
            if (!isConfiguredOrRecentlyReached(endpoint, began)
                    && nextPingAt.getOrDefault(endpoint, 0L) <= loop.nowMillis()) {
                pingEndpoint(endpoint);
            }
        }
        return pingsInFlight == 0 ? null : pingResult;
    }

    private void pingEndpoint(String endpoint) {
        long next = loop.nowMillis() + PING_INTERVAL_MS;
        nextPingAt.put(endpoint, Long.MAX_VALUE);
        pingsInFlight++;
        nodes.sendGetToEndpoint(endpoint, "/healthz", TIMEOUT_MS).whenComplete((response, error) -> {
            boolean reached = error == null
                    && (response.status() == 200 || !response.headers().node().isEmpty());
            if (reached) {
                markReachable(endpoint);
            }
            nextPingAt.put(endpoint, next);
            if (--pingsInFlight == 0 || reached) {
                CompletableFuture<Void> waiting = pingResult;
                pingResult = new CompletableFuture<>();
                waiting.complete(null);
            }
        });
    }

    /** Asks a node that has just decided a call for the members, if they have changed. */
    void discoverMembersIfDue(String endpoint, String reportedTag) {
        if (reportedTag.equals(membersTag) || loop.nowMillis() < nextDiscoveryAt || Endpoints.hasPath(endpoint)) {
            return;
        }
        nextDiscoveryAt = Long.MAX_VALUE;
        nodes.sendGetToEndpoint(endpoint, "/v1/cluster", TIMEOUT_MS).whenComplete((response, error) -> {
            membersRequested = true;
            if (error != null || !response.body().path("nodes").isArray()) {
                nextDiscoveryAt = loop.nowMillis() + pause;
                pause = Math.min(2 * pause, 30_000);
                return;
            }
            members = new LinkedHashMap<>();
            for (JsonNode node : response.body().get("nodes")) {
                String other = Endpoints.trustedEndpointForMember(
                        endpoint, node.path("httpAddress").asText(""));
                if (other != null && !(hasToken && Endpoints.isUnencryptedRemote(other))) {
                    members.put(other, node.path("id").asText());
                }
            }
            all = Stream.concat(configured.stream(), members.keySet().stream())
                    .distinct()
                    .toList();
            membersTag = reportedTag;
            nextDiscoveryAt = 0;
            pause = 1000;
        });
    }
}
