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
    private static final long SHORTEST_TRY = 250;
    private static final long FIRST_PAUSE = 50;
    private static final long LONGEST_PAUSE = 2000;
    private static final long CHECK_PATIENCE = 250; // a call waits so long for a discovered address to respond
    /** One try waits at a node for at most so long, so that a node that disappears is noticed. */
    static final long LONGEST_PARKED = 20_000;

    final NodeProtocol protocol;
    private final EventLoop loop;
    private final Settings settings;
    private final EndpointDiscovery discovery;
    private final LeaderSearch leader;
    private final Map<String, NodeQueues> links = new HashMap<>();
    private String preferred; // the node that responded last

    Nodes(EventLoop loop, Transport transport, Settings settings) {
        this.loop = loop;
        this.settings = settings;
        protocol = new NodeProtocol(loop, transport, settings.namespace(), settings.lineage());
        discovery = new EndpointDiscovery(loop, this, settings);
        leader = new LeaderSearch(loop, this, discovery);
        preferred = settings.endpoints().get(0);
    }

    /** Prepares a call. Without a body it is a GET. Only a 2xx response that {@code fits} counts as a node's. */
    Exchange call(String op, String key, String body, long deadline, Predicate<Response> fits) {
        return new Exchange(op, key, body, deadline, fits);
    }

    /** Sends one GET to one endpoint. */
    CompletableFuture<Response> ask(String base, String path, long limit) {
        BatchQueue.Message message = new BatchQueue.Message(path, null, null, 0);
        return link(base).exchange(new BatchQueue.Try(message, limit, loop.now() + limit, new EventLoop.Caller()));
    }

    private NodeQueues link(String base) {
        return links.computeIfAbsent(
                base, none -> new NodeQueues(loop, protocol, base, settings.maxConnections(), settings.batching()));
    }

    /** The cause of an error whose response is not from a node. */
    static final class Stranger extends IllegalStateException {
        private static final long serialVersionUID = 1L;

        final int status;

        Stranger(int status, String hint) {
            super("its response (" + status + ") is not a node's to this call" + hint);
            this.status = status;
        }
    }

    /** A call, and what its failed tries have shown. It ends with a response or with a {@link Refused}. */
    final class Exchange {
        private final String op;
        private final String key;
        private final String body;
        private final long deadline;
        private final Predicate<Response> fits;
        private final CompletableFuture<Response> result = new CompletableFuture<>();
        private final long began = loop.now();
        private final String first;
        private final String followed;
        private final Map<String, Long> later = new HashMap<>(); // when each node that was tried may be asked again
        private final Set<String> tried = new HashSet<>(); // in this round
        private EventLoop.Caller caller = new EventLoop.Caller();
        private SentTries tries = new SentTries(0);
        private long waitUntil;
        private boolean oneRound;
        private int rounds;
        private int strangers;
        private Refused last;

        private Exchange(String op, String key, String body, long deadline, Predicate<Response> fits) {
            this.op = op;
            this.key = key;
            this.body = body;
            this.deadline = deadline;
            this.fits = fits;
            if (!discovery.all.contains(preferred)) {
                preferred = discovery.given.get(0);
            }
            first = preferred;
            followed = body == null ? null : leader.endpoint();
        }

        /** Lets a reserve wait at a node for another attempt, and lets its caller leave. */
        Exchange waiting(long until, EventLoop.Caller who) {
            waitUntil = until;
            caller = who;
            return this;
        }

        /** Has the tries of a reserve noted together with the earlier ones of its attempt. */
        Exchange noting(SentTries all) {
            tries = all;
            return this;
        }

        /** Tries each node only once. */
        Exchange oneRound(boolean on) {
            oneRound = on;
            return this;
        }

        CompletableFuture<Response> send() {
            attempt(followed == null ? first : followed);
            return result;
        }

        private void attempt(String node) {
            if (caller.left) {
                giveUp();
                return;
            }
            long now = loop.now();
            long left = deadline - now;
            long parked =
                    Math.max(0, Math.min(Math.min(waitUntil - now, LONGEST_PARKED), left - Math.min(1000, left / 4)));
            long limit = Math.min(settings.tryTimeout(), left - parked);
            if (discovery.all.size() > 1) {
                limit = Math.min(limit, Math.max((left - parked) / 2, SHORTEST_TRY));
            }
            Instant notAfter = op.equals("reserve") ? protocol.clusterTime(deadline) : null;
            tries.add(notAfter);
            BatchQueue.Message message = new BatchQueue.Message(op, body, notAfter, parked);
            link(node)
                    .exchange(new BatchQueue.Try(message, Math.max(limit, 1), deadline, caller))
                    .whenComplete((response, error) -> {
                        try {
                            if (error == null) {
                                read(node, response, notAfter);
                            } else {
                                noResponse(node, EventLoop.unwrap(error));
                            }
                            if (!result.isDone()) {
                                failOver(node);
                            }
                        } catch (RuntimeException | Error e) {
                            result.completeExceptionally(e);
                        }
                    });
        }

        private void read(String node, Response response, Instant notAfter) {
            int status = response.status();
            if (status / 100 == 2 && fits.test(response)) {
                decided(node, response);
                result.complete(response);
                return;
            }
            Refused problem = status / 100 == 2 ? null : problem(node, response);
            if (problem == null) {
                stranger(node, status);
            } else if (problem instanceof Unavailable) {
                if (response.head().node().isEmpty()) {
                    leader.shun(node);
                }
                note(problem);
                // A node that refused only because its clock has jumped past the deadline can be asked again at once.
                Instant time = NodeProtocol.instant(response.head().time());
                boolean jumped = notAfter != null && time != null && time.isAfter(notAfter);
                later.put(node, jumped ? 0 : loop.now() + problem.retryAfter().toMillis());
            } else {
                decided(node, response);
                result.completeExceptionally(problem);
            }
        }

        /** Reads a response that is not a 2xx. Returns null if neither a node nor a proxy before one would send it. */
        private Refused problem(String node, Response response) {
            int status = response.status();
            JsonNode told = response.body();
            long exact = told.path("retryAfterMs").asLong();
            Duration after = exact > 0
                    ? Duration.ofMillis(exact)
                    : retryAfter(response.head().retryAfter());
            String code = response.text("code");
            if (!code.isEmpty() && told.path("status").asInt() == status) {
                boolean unknown = !response.text("applied").equals("no") && !code.equals("wrong_cluster");
                String detail = told.path("detail").asText(response.text("title"));
                String verdict = told.path("verdict").textValue();
                return Refused.of(
                        new Refused.Problem(code, key, detail, after, verdict, unknown, told.path("record")), null);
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
                    : Refused.of(new Refused.Problem(code, key, detail, after, null, true), new Stranger(status, ""));
        }

        private void stranger(String node, int status) {
            String hint = status == 400 && node.startsWith("http://") ? "; if it expects TLS, use https://" : "";
            Stranger stranger = new Stranger(status, hint);
            noResponse(node, stranger);
            if (++strangers >= discovery.all.size()) {
                note(Errors.refused(
                        "idempotency_unavailable",
                        key,
                        "no endpoint is a node of onced, so check the endpoints: " + node + " responded with " + status
                                + hint,
                        stranger));
                giveUp();
            }
        }

        private void noResponse(String node, Throwable error) {
            if (!caller.left) {
                leader.shun(node);
                discovery.failed(node);
            }
            later.put(node, 0L);
            if (error instanceof NodeProtocol.WrongCluster) {
                note(Errors.refused("wrong_cluster", key, error.getMessage(), null));
                return;
            }
            tries.maybeApplied |= !(error instanceof Transport.NotSent);
            String why = error.getMessage() == null ? error.toString() : error.getMessage();
            note(Errors.refused(
                    "idempotency_unavailable", key, "no node decided in time; " + node + ": " + why, error));
        }

        /** Another cluster at an endpoint says more than the silence of the rest. */
        private void note(Refused problem) {
            tries.maybeApplied |= problem.problem.maybeApplied();
            last = Errors.code(last).equals("wrong_cluster") ? last : problem;
        }

        private void giveUp() {
            note(last != null ? last : Errors.refused("idempotency_unavailable", key, "the call was cancelled", null));
            Refused.Problem p = last.problem;
            result.completeExceptionally(Refused.of(
                    new Refused.Problem(p.code(), key, p.detail(), p.retryAfter(), null, tries.maybeApplied),
                    last.getCause()));
        }

        /** Keeps to a node that has decided a call, and looks for the leader if it is another. */
        private void decided(String node, Response response) {
            Response.Head head = response.head();
            if (!node.equals(followed)) {
                preferred = node;
            }
            discovery.responded(node);
            leader.heard(node, head.node());
            if (body != null && !head.node().isEmpty() && !head.node().equals(head.leader())) {
                leader.drop(node);
                // Only the list of members tells a node from a balancer, so wait for it.
                if (!head.leader().isEmpty() && discovery.asked && node.equals(preferred)) {
                    leader.follow(node, head.leader());
                }
            }
            if (response.status() < 300 || response.status() == 409) {
                discovery.refresh(node, head.members());
            }
        }

        private void failOver(String node) {
            if (caller.left) { // which says nothing about the node
                giveUp();
                return;
            }
            leader.drop(node);
            if (node.equals(preferred)) {
                preferred = discovery.usable(node, began).stream()
                        .filter(other -> !other.equals(node))
                        .findFirst()
                        .orElse(discovery.given.get(0));
            }
            tried.add(node);
            CompletableFuture<Void> checks = untried() == null ? discovery.checkOthers(began) : null;
            if (checks == null) {
                next();
                return;
            }
            CompletableFuture<Void> patience = loop.sleep(Math.min(CHECK_PATIENCE, deadline - loop.now()), caller);
            checks.thenRun(() -> patience.complete(null));
            patience.thenRun(this::next);
        }

        private String untried() {
            return discovery.usable(first, began).stream()
                    .filter(node -> !tried.contains(node) && later.getOrDefault(node, 0L) <= loop.now())
                    .findFirst()
                    .orElse(null);
        }

        /** Tries the next node, after a pause if the round is over. */
        private void next() {
            String untried = untried();
            if (untried != null && loop.now() < deadline) {
                attempt(untried);
                return;
            }
            List<String> usable = discovery.usable(first, began);
            String soonest = usable.stream()
                    .min(Comparator.comparing(node -> later.getOrDefault(node, 0L)))
                    .orElseThrow();
            long jitter = ThreadLocalRandom.current()
                    .nextLong(Math.min(FIRST_PAUSE << Math.min(rounds++, 10), LONGEST_PAUSE));
            long resume = Math.max(loop.now(), later.getOrDefault(soonest, 0L)) + 1 + jitter;
            if (oneRound || resume >= deadline) {
                giveUp();
                return;
            }
            loop.sleep(resume - loop.now(), caller).thenRun(() -> {
                tried.clear();
                attempt(discovery.usable(first, began).stream()
                        .filter(node -> !later.containsKey(node))
                        .findFirst()
                        .orElse(soonest));
            });
        }
    }

    private static Duration retryAfter(String header) {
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
