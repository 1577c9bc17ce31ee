package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;

/**
 * A claimed key. It renews the lease from the grant until the outcome is known. The methods of {@link Attempt} and
 * {@link #begin} are for any thread, and the others for the loop.
 */
final class LeaseKeeper implements Attempt {
    private static final long DOUBT_PATIENCE = 1000; // a caller waits so long until the cluster knows of a doubt
    private static final long LATE_RENEWAL = 2000; // a renewal gets so long after the end of its lease
    private static final Duration LONGEST_TTL = Duration.ofDays(365);

    /** It counts from the moment at which its request was sent. */
    private record Lease(long sent, long length) {}

    private final ClusterClient cluster;
    private final EventLoop loop;
    private final Call call;
    private final JsonNode grant;
    private final String token;
    private final String effectId;
    private final long generation;
    private final CompletableFuture<Throwable> lost = new CompletableFuture<>();
    private volatile Lease lease;
    private volatile boolean started;
    private volatile Duration ttl;
    private boolean ended;
    private boolean unused; // the work never began, so there is nothing to doubt
    private Future<?> timer;
    private CompletableFuture<Void> renewal = CompletableFuture.completedFuture(null);

    LeaseKeeper(ClusterClient cluster, Call call, Response granted) {
        this.cluster = cluster;
        this.loop = cluster.loop;
        this.call = call;
        grant = granted.body();
        token = granted.text("token");
        generation = cluster.nodes.protocol.generation;
        if (call.redriveFor != null && !grant.has("effectId")) {
            effectId = UUID.randomUUID().toString().replace("-", "");
            cluster.log.warn(
                    call.key + " runs with the random effect id " + effectId + ", which its record does not keep");
        } else {
            effectId = grant.path("effectId").textValue();
        }
        leased(granted);
    }

    private void leased(Response response) {
        lease = new Lease(
                response.sent(), response.body().path("leaseRemainingMs").asLong());
        renewAt(lease.sent() + lease.length() / 3);
    }

    private void renewAt(long moment) {
        if (!ended) {
            timer = loop.after(Math.max(1, moment - loop.now()), this::renew);
        }
    }

    /** Returns whether the work may start now: in the first 80 % of the lease. */
    boolean begin() {
        Lease now = lease;
        started = !lost.isDone() && loop.now() - now.sent() < now.length() * 0.8;
        return started;
    }

    /** Renews the lease for work that could not begin. It fails if the lease is lost. */
    CompletableFuture<Void> refresh() {
        Lease now = lease;
        if (!lost.isDone() && renewal.isDone() && loop.now() - now.sent() >= now.length() / 3) {
            timer.cancel(false);
            renew();
        }
        return renewal.thenCompose(none ->
                lost.isDone() ? CompletableFuture.failedFuture(lost.join()) : CompletableFuture.completedFuture(null));
    }

    /**
     * Extends the lease, and retries until it ends. A renewal after that, as in a process that was paused, gets one real
     * try: the cluster grants it unless the key has gone to somebody else.
     */
    private void renew() {
        long now = loop.now();
        long ends = lease.sent() + lease.length();
        boolean last = now >= ends;
        if (last && started && !grant.path("exclusive").asBoolean()) { // another attempt may be running by now
            lost.complete(
                    Errors.refused("idempotency_unavailable", call.key, "the lease ended before it was renewed", null));
        }
        long deadline = !last ? ends : now + (started ? LATE_RENEWAL : cluster.settings.budget());
        String body = ReserveCall.put(body(), "lease", call.lease).toString();
        renewal = cluster.settle("extend", call.key, body, deadline, false).handle((response, wrapped) -> {
            Throwable error = EventLoop.unwrap(wrapped);
            if (error == null) {
                leased(response);
            } else if (!ended && (last || Errors.lost(error))) {
                lost.complete(error);
                // Work that runs on through an outage keeps its key if the cluster comes back in time.
                if (!Errors.lost(error)) {
                    renewAt(loop.now() + Math.max(LATE_RENEWAL, lease.length() / 3));
                }
            } else {
                renewAt(Math.min(loop.now() + lease.length() / 10, ends));
            }
            return null;
        });
    }

    private void end() {
        ended = true;
        timer.cancel(false);
    }

    private ObjectNode body() {
        return Json.object().put("key", call.key).put("token", token);
    }

    private CompletableFuture<Response> settle(String op, ObjectNode body) {
        return cluster.settle(op, call.key, body.toString(), cluster.settleDeadline(), false);
    }

    /** Ends a claim under which nothing ran, and returns the error for its caller. */
    CompletableFuture<OncedException> giveUp(Throwable why) {
        unused = true;
        NotStarted error = new NotStarted("nothing was started, and the key was given back (" + why + ")", why);
        return release(error).thenApply(told -> {
            if (told instanceof Unrecorded) {
                cluster.unused.keep(call.key, grant.path("attemptId").asText(), generation);
                return new NotStarted(call.key, "nothing was started (" + why + ")", why, false);
            }
            return told;
        });
    }

    /** Records a result. The future has null, or else the error for the caller. */
    CompletableFuture<OncedException> commit(EncodedResult result) {
        return conclude(ReserveCall.put(body(), "ttl", ttl), "commit", result)
                .handle((none, error) ->
                        error == null ? null : unrecorded(EventLoop.unwrap(error), result.value(), null));
    }

    /** Records a failure, whose response is encoded and whose key is set. Returns the error for the caller. */
    CompletableFuture<OncedException> fail(Failed failure) {
        if (redrives() > 0 && !failure.allAttempts) { // an earlier attempt may have succeeded
            return doubt(failure);
        }
        ObjectNode body = ReserveCall.put(body(), "ttl", ttl).put("errorCode", failure.code());
        if (failure.allAttempts && grant.has("effectId")) { // nodes that give no effect id do not know it
            body.put("allAttempts", true);
        }
        return conclude(body, "fail", (EncodedResult) failure.given)
                .handle((none, error) -> error == null ? failure : unrecorded(EventLoop.unwrap(error), null, failure));
    }

    private CompletableFuture<Void> conclude(ObjectNode body, String op, EncodedResult response) {
        end();
        return cluster.conclude(Outcome.of(op, body, response, generation));
    }

    /** Releases the key, and returns the error for the caller. */
    CompletableFuture<OncedException> release(NotStarted error) {
        if (redrives() > 0) { // an earlier attempt may have run
            return doubt(error);
        }
        end();
        ObjectNode body = body().put("reason", "not started");
        return EventLoop.then(settle("release", error.unbound ? body.put("unbound", true) : body), (response, why) -> {
            boolean stale = Errors.code(why).equals("idempotency_stale_token");
            if (stale && grant.has("effectId")) { // a redrive may have run
                return doubt(error);
            }
            // If the caller no longer holds the key, that is what a release is for.
            boolean released = why == null || stale || Errors.code(why).equals("idempotency_not_found");
            return CompletableFuture.completedFuture(
                    released
                            ? new NotStarted(call.key, error.getMessage(), error.getCause(), error.unbound)
                            : unrecorded(why, null, error));
        });
    }

    /** Says that the work has stopped and its outcome is not known. After a second this goes on in the background. */
    CompletableFuture<OncedException> doubt(Throwable cause) {
        end();
        CompletableFuture<Void> patience = loop.sleep(DOUBT_PATIENCE, new EventLoop.Caller());
        String reason = "the run does not know whether it took effect: it failed with " + Errors.typesOf(cause);
        tell(reason).whenComplete((r, e) -> patience.complete(null));
        return patience.thenApply(
                none -> new Uncertain(call.key, token, redriveUntil().orElse(null), cause));
    }

    private CompletableFuture<Response> tell(String doubt) {
        return cluster.background(settle("doubt", body().put("reason", doubt)));
    }

    private OncedException unrecorded(Throwable why, Object value, OncedException thrown) {
        if (!Errors.lost(why) && !unused) {
            tell("its holder knows the outcome and could not record it");
        }
        String next = Errors.temporary(why) && !(thrown instanceof NotStarted)
                ? "the client keeps trying until it is closed"
                : "check the record, and settle it with the fencing token of this error or with onced resolve";
        String message = "the work ended, and the cluster does not know how (" + why.getMessage() + "): " + next;
        return new Unrecorded(
                call.key, token, redriveUntil().orElse(null), value, message, thrown == null ? why : thrown);
    }

    @Override
    public String key() {
        return call.key;
    }

    @Override
    public String token() {
        return token;
    }

    @Override
    public int number() {
        return grant.path("attempt").asInt();
    }

    @Override
    public Optional<Previous> previous() {
        return Optional.ofNullable(grant.get("previousAttempt"))
                .map(before -> new Previous(
                        before.path("attempt").asInt(), before.path("ended").asText()));
    }

    @Override
    public String effectId() {
        if (effectId == null) {
            throw new IllegalStateException("only a call with redriveFor has an effect id");
        }
        return effectId;
    }

    @Override
    public int redrives() {
        return grant.path("redrives").asInt();
    }

    @Override
    public Optional<Instant> redriveUntil() {
        return Optional.ofNullable(
                NodeProtocol.instant(grant.path("redriveUntil").asText("")));
    }

    @Override
    public boolean lost() {
        return lost.isDone();
    }

    @Override
    public CompletionStage<Throwable> whenLost() {
        return lost.thenApplyAsync(why -> why, loop.pool);
    }

    @Override
    public void ttl(Duration wanted) {
        Duration least = Duration.ofMillis(1);
        Objects.requireNonNull(wanted, "the ttl is null");
        ttl = wanted.compareTo(least) < 0 ? least : wanted.compareTo(LONGEST_TTL) > 0 ? LONGEST_TTL : wanted;
    }
}
