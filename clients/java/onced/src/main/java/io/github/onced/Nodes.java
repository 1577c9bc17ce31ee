package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.time.Duration;
import java.time.Instant;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeParseException;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Predicate;

/** Calls a cluster through any of its nodes. Each try has the same attemptId or token, so a lost response does no harm. */
final class Nodes {
    private static final long MIN_TRY_TIMEOUT_MS = 250;
    private static final long FIRST_PAUSE_MS = 50;
    private static final long MAX_PAUSE_MS = 2000;
    private static final long PING_WAIT_MS = 250; // a call waits this long for a discovered address to respond
    /** One try waits at a node for at most this long, so that a node that disappears is noticed. */
    static final long MAX_LONG_POLL_MS = 20_000;

    final NodeProtocol protocol;
    private final EventLoop loop;
    private final Settings settings;
    private final EndpointDiscovery discovery;
    private final LeaderSearch leaderSearch;
    private final Map<String, NodeQueues> queuesByEndpoint = new HashMap<>();
    private String preferred; // the node that responded last

    Nodes(EventLoop loop, Transport transport, Settings settings) {
        this.loop = loop;
        this.settings = settings;
        protocol = new NodeProtocol(loop, transport, settings.namespace(), settings.lineage());
        discovery = new EndpointDiscovery(loop, this, settings);
        leaderSearch = new LeaderSearch(loop, this, discovery);
        preferred = settings.endpoints().get(0);
    }

    /** Prepares a call. Without a body it is a GET. Only a 2xx response that passes {@code isExpected} counts as a node's. */
    RetryingCall newRetryingCall(String op, String key, String body, long deadline, Predicate<Response> isExpected) {
        return new RetryingCall(op, key, body, deadline, isExpected);
    }

    /** Sends one GET to one endpoint. */
    CompletableFuture<Response> sendGetToEndpoint(String endpoint, String path, long timeoutMs) {
        BatchQueue.Message message = new BatchQueue.Message(path, null, null, 0);
        return queuesFor(endpoint)
                .enqueue(new BatchQueue.CallTry(
                        message, timeoutMs, loop.nowMillis() + timeoutMs, new EventLoop.Cancellation()));
    }

    private NodeQueues queuesFor(String endpoint) {
        return queuesByEndpoint.computeIfAbsent(
                endpoint,
                none -> new NodeQueues(loop, protocol, endpoint, settings.maxConnections(), settings.batching()));
    }

    /** The cause of an error whose response is not from a node. */
    static final class Stranger extends IllegalStateException {
        private static final long serialVersionUID = 1L;

        Stranger(int status, String hint) {
            super("its response (" + status + ") is not a node's to this call" + hint);
        }
    }

    /** A call, and what its failed tries have shown. It ends with a response or with a {@link Refused}. */
    final class RetryingCall {
        private final String op;
        private final String key;
        private final String body;
        private final long deadline;
        private final Predicate<Response> isExpected;
        private final CompletableFuture<Response> result = new CompletableFuture<>();
        private final long began = loop.nowMillis();
        private final String firstEndpoint;
        private final String leaderEndpoint;
        private final Map<String, Long> notBefore = new HashMap<>(); // when each node that was tried may be asked again
        private final Set<String> tried = new HashSet<>(); // in this round
        private EventLoop.Cancellation cancellation = new EventLoop.Cancellation();
        private SentTries tries = new SentTries(0);
        private long waitUntil;
        private boolean oneRound;
        private int rounds;
        private int nonNodeResponses;
        private Refused lastFailure;

        private RetryingCall(String op, String key, String body, long deadline, Predicate<Response> isExpected) {
            this.op = op;
            this.key = key;
            this.body = body;
            this.deadline = deadline;
            this.isExpected = isExpected;
            if (!discovery.all.contains(preferred)) {
                preferred = discovery.configured.get(0);
            }
            firstEndpoint = preferred;
            leaderEndpoint = body == null ? null : leaderSearch.leaderEndpoint();
        }

        /** Lets a reserve wait at a node for another attempt, and lets its caller cancel. */
        RetryingCall withLongPoll(long until, EventLoop.Cancellation callerCancellation) {
            waitUntil = until;
            cancellation = callerCancellation;
            return this;
        }

        /** Records the tries of a reserve together with the earlier ones of its attempt. */
        RetryingCall withTriesRecordedIn(SentTries all) {
            tries = all;
            return this;
        }

        /** Tries each node only once. */
        RetryingCall withOneTryPerNode(boolean on) {
            oneRound = on;
            return this;
        }

        CompletableFuture<Response> send() {
            tryEndpoint(leaderEndpoint == null ? firstEndpoint : leaderEndpoint);
            return result;
        }

        private void tryEndpoint(String node) {
            if (cancellation.cancelled) {
                giveUp();
                return;
            }

            long now = loop.nowMillis();
            long left = deadline - now;
            long longPollMs =
                    Math.max(0, Math.min(Math.min(waitUntil - now, MAX_LONG_POLL_MS), left - Math.min(1000, left / 4)));
            long timeoutMs = Math.min(settings.tryTimeout(), left - longPollMs);
            if (discovery.all.size() > 1) {
                timeoutMs = Math.min(timeoutMs, Math.max((left - longPollMs) / 2, MIN_TRY_TIMEOUT_MS));
            }

            Instant notAfter = op.equals("reserve") ? protocol.toClusterTime(deadline) : null;
            tries.trackLatestDeadline(notAfter);
            BatchQueue.Message message = new BatchQueue.Message(op, body, notAfter, longPollMs);
            queuesFor(node)
                    .enqueue(new BatchQueue.CallTry(message, Math.max(timeoutMs, 1), deadline, cancellation))
                    .whenComplete((response, error) -> {
                        try {
                            if (error == null) {
                                handleResponse(node, response, notAfter);
                            } else {
                                handleNoResponse(node, EventLoop.unwrapFutureError(error));
                            }
                            if (!result.isDone()) {
                                failOver(node);
                            }
                        } catch (RuntimeException | Error e) {
                            result.completeExceptionally(e);
                        }
                    });
        }

        private void handleResponse(String node, Response response, Instant notAfter) {
            int status = response.status();
            if (status / 100 == 2 && isExpected.test(response)) {
                updateRoutingFromResponse(node, response);
                result.complete(response);
                return;
            }
            Refused problem = status / 100 == 2 ? null : parseRefusal(node, response);
            if (problem == null) {
                handleNonNodeResponse(node, status);
            } else if (problem instanceof Unavailable) {
                if (response.headers().node().isEmpty()) {
                    leaderSearch.avoidTemporarily(node);
                }
                recordFailure(problem);
                // A node that refused only because its clock has jumped past the deadline can be asked again at once.
                Instant time = NodeProtocol.parseInstant(response.headers().time());
                boolean jumped = notAfter != null && time != null && time.isAfter(notAfter);
                notBefore.put(
                        node,
                        jumped ? 0 : loop.nowMillis() + problem.retryAfter().toMillis());
            } else {
                updateRoutingFromResponse(node, response);
                result.completeExceptionally(problem);
            }
        }

        /** Reads a response that is not a 2xx. Returns null if neither a node nor a proxy before one would send it. */
        private Refused parseRefusal(String node, Response response) {
            int status = response.status();
            JsonNode problemBody = response.body();
            long exact = problemBody.path("retryAfterMs").asLong();
            Duration after = exact > 0
                    ? Duration.ofMillis(exact)
                    : parseRetryAfter(response.headers().retryAfter());
            String code = response.textField("code");
            if (!code.isEmpty() && problemBody.path("status").asInt() == status) {
                boolean unknown = !response.textField("applied").equals("no") && !code.equals("wrong_cluster");
                String detail = problemBody.path("detail").asText(response.textField("title"));
                String verdict = problemBody.path("verdict").textValue();
                return Refused.newSubclassForCode(
                        new Refused.Problem(code, key, detail, after, verdict, unknown, problemBody.path("record")),
                        null);
            }
            code = switch (status) {
                case 401 -> "unauthorized";
                case 403 -> "forbidden";
                case 413 -> "request_too_large";
                default -> status >= 500 || status == 429 ? "idempotency_unavailable" : null;
            };
            String detail = node + " responded with " + status + ", and the response is not from a node of onced";
            return code == null
                    ? null
                    : Refused.newSubclassForCode(
                            new Refused.Problem(code, key, detail, after, null, true), new Stranger(status, ""));
        }

        private void handleNonNodeResponse(String node, int status) {
            String hint = status == 400 && node.startsWith("http://") ? "; if it expects TLS, use https://" : "";
            Stranger notFromNode = new Stranger(status, hint);
            handleNoResponse(node, notFromNode);
            if (++nonNodeResponses >= discovery.all.size()) {
                recordFailure(Errors.newRefused(
                        "idempotency_unavailable",
                        key,
                        "no endpoint is a node of onced, so check the endpoints: " + node + " responded with " + status
                                + hint,
                        notFromNode));
                giveUp();
            }
        }

        private void handleNoResponse(String node, Throwable error) {
            if (!cancellation.cancelled) {
                leaderSearch.avoidTemporarily(node);
                discovery.markUnverified(node);
            }
            notBefore.put(node, 0L);
            if (error instanceof NodeProtocol.WrongCluster) {
                recordFailure(Errors.newRefused("wrong_cluster", key, error.getMessage(), null));
                return;
            }
            tries.maybeApplied |= !(error instanceof Transport.NotSent);
            String why = error.getMessage() == null ? error.toString() : error.getMessage();
            recordFailure(Errors.newRefused(
                    "idempotency_unavailable", key, "no node decided in time; " + node + ": " + why, error));
        }

        /** Keeps the last failure, except that wrong_cluster stays: it is more useful than a later timeout. */
        private void recordFailure(Refused problem) {
            tries.maybeApplied |= problem.problem.maybeApplied();
            lastFailure = Errors.codeOf(lastFailure).equals("wrong_cluster") ? lastFailure : problem;
        }

        private void giveUp() {
            recordFailure(
                    lastFailure != null
                            ? lastFailure
                            : Errors.newRefused("idempotency_unavailable", key, "the call was cancelled", null));
            Refused.Problem p = lastFailure.problem;
            result.completeExceptionally(Refused.newSubclassForCode(
                    new Refused.Problem(p.code(), key, p.detail(), p.retryAfter(), null, tries.maybeApplied),
                    lastFailure.getCause()));
        }

        /** Prefers a node that has decided a call, and looks for the leader if it is another. */
        private void updateRoutingFromResponse(String node, Response response) {
            Response.Headers headers = response.headers();
            if (!node.equals(leaderEndpoint)) {
                preferred = node;
            }
            discovery.markReachable(node);
            leaderSearch.recordNodeId(node, headers.node());
            if (body != null && !headers.node().isEmpty() && !headers.node().equals(headers.leader())) {
                leaderSearch.forgetIfLeader(node);
                // Only the list of members tells a node from a balancer, so wait for it.
                if (!headers.leader().isEmpty() && discovery.membersRequested && node.equals(preferred)) {
                    leaderSearch.searchForLeaderIfDue(node, headers.leader());
                }
            }
            if (response.status() < 300 || response.status() == 409) {
                discovery.discoverMembersIfDue(node, headers.members());
            }
        }

        private void failOver(String node) {
            if (cancellation.cancelled) { // which says nothing about the node
                giveUp();
                return;
            }
            leaderSearch.forgetIfLeader(node);
            if (node.equals(preferred)) {
                preferred = discovery.usableInTryOrder(node, began).stream()
                        .filter(other -> !other.equals(node))
                        .findFirst()
                        .orElse(discovery.configured.get(0));
            }
            tried.add(node);
            CompletableFuture<Void> checks =
                    firstUntriedEndpoint() == null ? discovery.pingUnverifiedEndpoints(began) : null;
            if (checks == null) {
                tryNextEndpoint();
                return;
            }
            CompletableFuture<Void> pingedOrTimedOut =
                    loop.sleep(Math.min(PING_WAIT_MS, deadline - loop.nowMillis()), cancellation);
            checks.thenRun(() -> pingedOrTimedOut.complete(null));
            pingedOrTimedOut.thenRun(this::tryNextEndpoint);
        }

        private String firstUntriedEndpoint() {
            return discovery.usableInTryOrder(firstEndpoint, began).stream()
                    .filter(node -> !tried.contains(node) && notBefore.getOrDefault(node, 0L) <= loop.nowMillis())
                    .findFirst()
                    .orElse(null);
        }

        /** Tries the next node, after a pause if the round is over. */
        private void tryNextEndpoint() {
            String untried = firstUntriedEndpoint();
            if (untried != null && loop.nowMillis() < deadline) {
                tryEndpoint(untried);
                return;
            }
            List<String> usable = discovery.usableInTryOrder(firstEndpoint, began);
            String soonest = usable.stream()
                    .min(Comparator.comparing(node -> notBefore.getOrDefault(node, 0L)))
                    .orElseThrow();
            long jitter = ThreadLocalRandom.current()
                    .nextLong(Math.min(FIRST_PAUSE_MS << Math.min(rounds++, 10), MAX_PAUSE_MS));
            long resume = Math.max(loop.nowMillis(), notBefore.getOrDefault(soonest, 0L)) + 1 + jitter;
            if (oneRound || resume >= deadline) {
                giveUp();
                return;
            }
            loop.sleep(resume - loop.nowMillis(), cancellation).thenRun(() -> {
                tried.clear();
                tryEndpoint(discovery.usableInTryOrder(firstEndpoint, began).stream()
                        .filter(node -> !notBefore.containsKey(node))
                        .findFirst()
                        .orElse(soonest));
            });
        }
    }

    private static Duration parseRetryAfter(String header) {
        if (header.matches("\\d{0,9}")) {
            return Duration.ofSeconds(header.isEmpty() ? 0 : Long.parseLong(header));
        }
        try {
            Duration left =
                    Duration.between(Instant.now(), ZonedDateTime.parse(header, DateTimeFormatter.RFC_1123_DATE_TIME));
            return left.isNegative() ? Duration.ZERO : left;
        } catch (DateTimeParseException e) {
            return Duration.ZERO;
        }
    }
}
