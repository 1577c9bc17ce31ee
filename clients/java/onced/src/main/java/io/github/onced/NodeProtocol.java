package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.time.Instant;
import java.time.format.DateTimeParseException;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/** Exchanges requests with the nodes of one cluster, and rejects the responses of any other. */
final class NodeProtocol {
    static final class WrongCluster extends IOException {
        private static final long serialVersionUID = 1L;

        WrongCluster(String message) {
            super(message);
        }
    }

    /** It rises with each restore. */
    long generation;
    /** When a node last decided a request. */
    volatile long lastDecisionAt;

    private final EventLoop loop;
    private final Transport transport;
    private final String namespace;
    private final String configuredLineage;
    private String lineage;
    private Long clockOffset; // the cluster's time minus the monotonic clock

    NodeProtocol(EventLoop loop, Transport transport, String namespace, String lineage) {
        this.loop = loop;
        this.transport = transport;
        this.namespace = namespace;
        this.configuredLineage = lineage;
        this.lineage = "any".equals(lineage) ? null : lineage;
    }

    /** Returns a moment of the monotonic clock in the cluster's time, or null if that is not known. */
    Instant toClusterTime(long moment) {
        return clockOffset == null ? null : Instant.ofEpochMilli(moment + clockOffset + 1);
    }

    static Instant parseInstant(String text) {
        try {
            return text.isEmpty() ? null : Instant.parse(text);
        } catch (DateTimeParseException e) {
            return null;
        }
    }

    /** Sends a request that the node must decide within the timeout. Cancelling the future ends the request. */
    CompletableFuture<Response> send(String endpoint, BatchQueue.Message message, long timeout, Runnable connected) {
        String op = message.op();
        String url =
                endpoint + (op.startsWith("/") ? op : "/v1/namespaces/" + namespace + (op.isEmpty() ? "" : "/" + op));

        Map<String, String> headers = new HashMap<>();
        headers.put("Accept", "application/json");
        headers.put("User-Agent", "onced-java/" + Onced.VERSION);
        headers.put(Digest.VERSION_HEADER, "2");
        // A little less than the timeout of the try, so that the node's own "no decision" arrives.
        headers.put("Onced-Timeout", Math.max(1, Math.min(timeout - Math.min(timeout / 10, 500), 60_000)) + "ms");
        if (lineage != null) {
            headers.put("Onced-Lineage", lineage);
        }
        if (message.notAfter() != null) {
            headers.put("Onced-Deadline", message.notAfter().toString());
        }

        long sent = loop.nowMillis();
        CompletableFuture<Response> result = new CompletableFuture<>();
        Runnable exchange = () -> {
            try {
                Transport.Reply reply = transport.sendBlocking(url, headers, message.body(), connected);
                Response response = new Response(
                        reply.status(), Response.Headers.of(reply.headers()), parseJson(reply.text()), sent);
                loop.runSoon(() -> {
                    try {
                        result.complete(checkClusterAndSyncClock(
                                endpoint, response, message.longPollMs() > 0 || loop.nowMillis() > sent + timeout));
                    } catch (IOException | RuntimeException e) {
                        result.completeExceptionally(e);
                    }
                });
            } catch (IOException | InterruptedException | RuntimeException | Error e) {
                loop.runSoon(() -> result.completeExceptionally(e));
            }
        };

        try {
            Future<?> running = loop.runOnWorkerThread(exchange);
            result.whenComplete((response, error) -> running.cancel(result.isCancelled()));
        } catch (OutOfMemoryError e) {
            loop.runSoon(() -> result.completeExceptionally(new Transport.NotSent("no thread could be started", e)));
        }
        return result;
    }

    private static JsonNode parseJson(String text) {
        try {
            return Json.read(text);
        } catch (IOException e) {
            return Json.NODES.missingNode();
        }
    }

    private Response checkClusterAndSyncClock(String endpoint, Response response, boolean slow) throws IOException {
        Response.Headers headers = response.headers();
        // A response without a lineage comes from a proxy, or from a node that is starting.
        if (!headers.lineage().isEmpty() && !"any".equals(configuredLineage)) {
            if (lineage != null && !lineage.equals(headers.lineage())) {
                throw new WrongCluster(endpoint + " belongs to another cluster (its lineage is " + headers.lineage()
                        + ", this client expects " + lineage + "): check the endpoints, or "
                        + (configuredLineage == null ? "restart this program" : "correct the lineage or ONCED_LINEAGE")
                        + " if the cluster was replaced on purpose");
            }
            lineage = headers.lineage();
        }
        if (!headers.node().isEmpty()) {
            long reported = Long.parseLong(headers.generation());
            if (reported < generation) {
                throw new IOException("it was left behind when the cluster was restored (generation " + reported
                        + ", the cluster is at " + generation + "): stop it, and remove it from the endpoints");
            }
            generation = reported;
            lastDecisionAt = response.status() < 500 ? loop.nowMillis() : lastDecisionAt;
        }
        Instant time = parseInstant(headers.time());
        // If the call waited at the node or came late, its time is from long after the sending.
        if (time != null && (!slow || clockOffset == null || loop.nowMillis() + clockOffset < time.toEpochMilli())) {
            clockOffset = time.toEpochMilli() - response.sentAt();
        }
        return response;
    }
}
