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
    private static final long TIMEOUT = 2000;
    private static final long FRESH = 2000; // for so long a response shows that an address can be reached
    private static final long RECHECK = 500;

    final List<String> given;
    /** The given endpoints, then the listed ones. */
    List<String> all;
    /** The ids of the listed members, by endpoint. */
    Map<String, String> members = Map.of();
    /** Whether the members have been asked for, or never will be. */
    boolean asked;

    private final EventLoop loop;
    private final Nodes nodes;
    private final boolean secret;
    private final Map<String, Long> heard = new HashMap<>();
    private final Map<String, Long> checkAt = new HashMap<>();
    private int checking;
    private CompletableFuture<Void> found = new CompletableFuture<>();
    private long learnAt;
    private long pause = 1000;
    private String tag; // the Onced-Members of the response after which the members were learned

    EndpointDiscovery(EventLoop loop, Nodes nodes, Settings settings) {
        this.loop = loop;
        this.nodes = nodes;
        secret = settings.hasToken();
        given = settings.endpoints();
        all = given;
        asked = !settings.discovery();
        learnAt = asked ? Long.MAX_VALUE : 0;
    }

    void responded(String base) {
        heard.put(base, loop.now());
    }

    void failed(String base) {
        heard.remove(base);
    }

    /** Returns the endpoints that a call which began at that moment may wait for, in a circle from the first. */
    List<String> usable(String first, long began) {
        List<String> circle = new ArrayList<>(all);
        Collections.rotate(circle, -Math.max(0, all.indexOf(first)));
        circle.removeIf(base -> !reachable(base, began));
        return circle;
    }

    private boolean reachable(String base, long began) {
        return given.contains(base) || heard.getOrDefault(base, 0L) >= began - FRESH;
    }

    /** Checks the other addresses. Returns a future for the first success or the end of all, or null if none runs. */
    CompletableFuture<Void> checkOthers(long began) {
        for (String base : all) {
            if (!reachable(base, began) && checkAt.getOrDefault(base, 0L) <= loop.now()) {
                check(base);
            }
        }
        return checking == 0 ? null : found;
    }

    private void check(String base) {
        long next = loop.now() + RECHECK;
        checkAt.put(base, Long.MAX_VALUE);
        checking++;
        nodes.ask(base, "/healthz", TIMEOUT).whenComplete((response, error) -> {
            boolean reached = error == null
                    && (response.status() == 200 || !response.head().node().isEmpty());
            if (reached) {
                responded(base);
            }
            checkAt.put(base, next);
            if (--checking == 0 || reached) {
                CompletableFuture<Void> waiting = found;
                found = new CompletableFuture<>();
                waiting.complete(null);
            }
        });
    }

    /** Asks a node that has just decided a call for the members, if they have changed. */
    void refresh(String base, String told) {
        if (told.equals(tag) || loop.now() < learnAt || Endpoints.hasPath(base)) {
            return;
        }
        learnAt = Long.MAX_VALUE;
        nodes.ask(base, "/v1/cluster", TIMEOUT).whenComplete((response, error) -> {
            asked = true;
            if (error != null || !response.body().path("nodes").isArray()) {
                learnAt = loop.now() + pause;
                pause = Math.min(2 * pause, 30_000);
                return;
            }
            members = new LinkedHashMap<>();
            for (JsonNode node : response.body().get("nodes")) {
                String other =
                        Endpoints.neighbour(base, node.path("httpAddress").asText(""));
                if (other != null && !(secret && Endpoints.exposed(other))) {
                    members.put(other, node.path("id").asText());
                }
            }
            all = Stream.concat(given.stream(), members.keySet().stream())
                    .distinct()
                    .toList();
            tag = told;
            learnAt = 0;
            pause = 1000;
        });
    }
}
