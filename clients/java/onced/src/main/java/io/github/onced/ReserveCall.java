package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashSet;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Predicate;

/** The reserve of one call, with its retries and its wait. */
final class ReserveCall {
    private static final String HOLDER = holder();

    /** The right to do the work, or else the record of who did. */
    record Result(LeaseKeeper hold, JsonNode record) {}

    final CompletableFuture<Result> result = new CompletableFuture<>();

    private final ClusterClient cluster;
    private final EventLoop loop;
    private final ObjectNode fields = Json.object();
    private final EventLoop.Caller caller = new EventLoop.Caller();
    private final Set<String> amended = new HashSet<>();
    private final long waitUntil;
    private final OperationNames operations;
    private final String digest;
    private Call call;
    private String attemptId;
    private String body;
    private SentTries tries;

    /** Throws IllegalArgumentException if the request has no digest. */
    ReserveCall(ClusterClient cluster, Call call, Codec codec) {
        this.cluster = cluster;
        this.loop = cluster.loop;
        this.call = call;
        digest = Digest.of(call.identity.request, codec, cluster.blindSpots);
        operations = new OperationNames(call.identity, cluster.log);
        fields.put("key", call.key).put("holder", HOLDER);
        describe(operations.current(), digest);
        CallIdentity.Source source = call.identity.source;
        String correlationId = source == null ? call.identity.correlationId : source.id();
        if (correlationId != null) {
            fields.put("correlationId", correlationId);
        }
        put(fields, "ttl", call.ttl);
        put(fields, "lease", call.lease);
        put(fields, "redriveFor", call.redriveFor);
        newAttempt();
        waitUntil = loop.now() + call.wait.toMillis();
    }

    private void describe(String operation, String requestHash) {
        fields.put("requestHash", requestHash);
        if (operation.isEmpty()) {
            fields.remove("operation");
        } else {
            fields.put("operation", operation);
        }
    }

    String operation() {
        return operations.current();
    }

    static ObjectNode put(ObjectNode body, String field, Duration d) {
        return d == null ? body : body.put(field, d.toMillis() + "ms");
    }

    /** The id never comes from the caller: a second call with it would get the first one's claim, and run again. */
    private void newAttempt() {
        attemptId = UUID.randomUUID().toString();
        fields.put("attemptId", attemptId);
        tries = null;
        write();
    }

    private void write() {
        CallIdentity identity = call.identity;
        if (identity.keepSentKey && identity.sentKey != null && loop.now() >= cluster.noSentKeyUntil) {
            fields.put("sentKey", Keys.cut(identity.sentKey));
        } else {
            fields.remove("sentKey");
        }
        body = fields.toString();
    }

    void start() {
        loop.run(this::reserve);
    }

    /** Ends the claim, from any thread, and releases in the background what it was or will be granted. */
    void leave() {
        cluster.background(loop.call(() -> {
            caller.leave();
            return result.thenCompose(got -> got.hold() == null
                    ? CompletableFuture.completedFuture(null)
                    : got.hold().giveUp(null));
        }));
    }

    private void reserve() {
        long asked = loop.now();
        if (tries == null) {
            tries = new SentTries(cluster.nodes.protocol.generation);
        }
        long deadline = waitUntil + cluster.settings.budget();
        cluster.nodes
                .call("reserve", call.key, body, deadline, decides(call.key, attemptId))
                .waiting(waitUntil, caller)
                .noting(tries)
                .send()
                .thenApply(this::resultOf)
                .whenComplete((got, error) -> {
                    if (error == null) {
                        result.complete(got);
                    } else {
                        refused(EventLoop.unwrap(error), asked);
                    }
                });
    }

    private Result resultOf(Response response) {
        if (response.status() == 201) {
            return new Result(new LeaseKeeper(cluster, call, response), null);
        }
        cluster.warnOfRedaction(response.body().get("record"));
        return new Result(null, response.body().get("record"));
    }

    /** The work may start only if this attempt was granted this key. */
    static Predicate<Response> decides(String key, String attemptId) {
        return response -> decides(response, key, attemptId);
    }

    private static boolean decides(Response response, String key, String attemptId) {
        JsonNode record = response.body().path("record");
        String status = record.path("status").asText();
        if (!record.path("key").asText().equals(key)) {
            return false;
        }
        if (response.text("outcome").equals("replayed")) {
            return response.status() == 200 && (status.equals("committed") || status.equals("failed"));
        }
        return response.text("outcome").equals("reserved")
                && response.status() == 201
                && response.text("attemptId").equals(attemptId)
                && !response.text("token").isEmpty()
                && response.body().path("leaseRemainingMs").asLong(-1) >= 0;
    }

    private void refused(Throwable error, long asked) {
        String code = Errors.code(error);
        long now = loop.now();
        if (error instanceof InFlight busy && now < waitUntil) {
            // If a node does not wait as long as it was asked to, do not call it in a tight loop.
            boolean early = now - asked < Math.min(waitUntil - asked, Nodes.LONGEST_PARKED) / 2;
            long pause = busy.retryAfter().isZero()
                    ? 1000
                    : Math.min(busy.retryAfter().toMillis(), 1000);
            loop.sleep(early ? Math.min(pause, waitUntil - now) : 0, caller).thenRun(this::reserve);
        } else if (code.equals("idempotency_attempt_spent") && amended.add(code)) {
            // The response was lost for so long that the key went on without it. Nothing ran with this attemptId.
            newAttempt();
            reserve();
        } else if (fields.has("sentKey") && isUnknown("sentKey", error)) {
            cluster.noSentKeyUntil = now + ClusterClient.OLDER_FOR;
            write();
            reserve();
        } else if (fields.has("redriveFor") && (code.equals("upgrade_needed") || isUnknown("redriveFor", error))) {
            withoutRedrive();
        } else if (error instanceof Conflict conflict && amended.add(code + call.key)) {
            lookAgain(conflict);
        } else if (code.equals("idempotency_uncertain")) {
            result.completeExceptionally(new Uncertain(call.key, null, null, error));
        } else {
            fail(error);
        }
    }

    /** Ends the call. A claim that was granted although its response was lost would become uncertain. */
    private void fail(Throwable error) {
        if (tries.maybeApplied && !(error instanceof Conflict)) {
            // After a decision, a second reserve could take the key over from the attempt that holds it.
            String again =
                    error instanceof Unavailable ? fields.without("sentKey").toString() : null;
            cluster.unused.keep(call, attemptId, tries, again);
        }
        result.completeExceptionally(error);
    }

    /** Reads the record after a conflict, and reserves once more if it is this call's in a former form. */
    private void lookAgain(Conflict conflict) {
        CallIdentity identity = call.identity;
        CompletableFuture.supplyAsync(
                        () -> new PreDeployRecordCheck(identity, operations, digest, cluster.log), loop.pool)
                .thenCompose(look -> {
                    if (!look.hasChance()) {
                        throw conflict;
                    }
                    return loop.call(() -> cluster.read(call.key))
                            .thenAcceptAsync(record -> follow(look.at(record), record, conflict), loop.pool);
                })
                .exceptionally(thrown -> {
                    Throwable error = EventLoop.unwrap(thrown);
                    loop.run(() -> result.completeExceptionally(error instanceof Unavailable ? error : conflict));
                    return null;
                });
    }

    private void follow(PreDeployRecordCheck.Finding finding, JsonNode record, Conflict conflict) {
        if (finding == PreDeployRecordCheck.Finding.CONFLICT) {
            throw conflict;
        }
        loop.run(() -> {
            if (finding == PreDeployRecordCheck.Finding.ANOTHER_COPY) {
                call = call.withCopyKey();
                fields.put("key", call.key);
            } else {
                describe(
                        record.path("operation").asText(),
                        record.path("requestHash").asText());
            }
            newAttempt();
            reserve();
        });
    }

    /** Returns whether an older node has refused this field. */
    private static boolean isUnknown(String field, Throwable error) {
        return Errors.code(error).equals("invalid_request")
                && error.getMessage().contains(field + " is not a member");
    }

    /** Reserves again for a cluster below feature level 3, unless that would repeat the work with another effect id. */
    private void withoutRedrive() {
        cluster.namespace(call.key, loop.now() + cluster.settings.budget(), false)
                .whenComplete((response, error) -> {
                    if (error != null) {
                        fail(EventLoop.unwrap(error));
                    } else if (response.body()
                            .at("/policy/onLeaseExpiry")
                            .asText()
                            .equals("rerun")) {
                        fail(Errors.refused(
                                "upgrade_needed",
                                call.key,
                                "redriveFor needs feature level 3: with onLeaseExpiry rerun, this cluster would repeat the work with another effect id",
                                null));
                    } else {
                        cluster.log.warn(
                                "redriveFor needs feature level 3: until the cluster is upgraded, uncertain keys need an operator");
                        fields.remove("redriveFor");
                        write();
                        reserve();
                    }
                });
    }

    /** Returns who this process is, for people who read a record. It asks no name server, which could take long. */
    private static String holder() {
        String host;
        try {
            host = Files.readString(Path.of("/proc/sys/kernel/hostname"));
        } catch (IOException e) {
            host = Objects.requireNonNullElse(
                    System.getenv("HOSTNAME"), System.getenv().getOrDefault("COMPUTERNAME", ""));
        }
        host = host.replaceAll("[^!-~]", "");
        return (host.substring(0, Math.min(host.length(), 128)) + " pid "
                        + ProcessHandle.current().pid() + " onced-java/" + Onced.VERSION)
                .strip();
    }
}
