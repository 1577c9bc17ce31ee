package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.util.RawValue;
import java.net.URI;
import java.net.http.*;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.*;
import java.util.concurrent.*;

/** A client of the cluster. Create one and share it. This first form talks to one node, and does not renew leases. */
public final class Onced implements AutoCloseable {
    static final ThreadLocal<Attempt> RUNNING = new ThreadLocal<>();
    private static final ObjectMapper JSON = new ObjectMapper();

    final Results results;
    private final Builder b;
    private final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    private Onced(Builder b) {
        this.b = b;
        results = new Results(b.codec);
    }

    /** Returns a client that is configured by the ONCED_ variables. */
    public static Onced create() {
        return builder().build();
    }

    /** Returns a builder. What it leaves open comes from the ONCED_ variables. */
    public static Builder builder() {
        return new Builder();
    }

    /** Returns the namespace of this client's keys. */
    public String namespace() {
        return b.namespace;
    }

    /** Runs the work in this thread if it has not been done, and otherwise returns the recorded result. */
    public <T> T once(Call call, Class<T> type, Work<? extends T> work) {
        return once(call, ResultType.of(type), work);
    }

    /** The same for a generic type. */
    @SuppressWarnings("unchecked")
    public <T> T once(Call call, ResultType<T> type, Work<? extends T> work) {
        String key = call.key;
        ObjectNode q = JSON.createObjectNode().put("key", key).put("attemptId", UUID.randomUUID().toString());
        if (call.operation != null) q.put("operation", call.operation);
        q.putRawValue("request", new RawValue(results.encode(call.request, Object.class).json()));
        if (call.lease != null) q.put("lease", call.lease.toMillis() + "ms");
        if (call.redriveFor != null) q.put("redriveFor", call.redriveFor.toMillis() + "ms");
        if (!call.wait.isZero()) q.put("wait", call.wait.toMillis() + "ms");
        JsonNode g = post("reserve", q), r = g.path("record");
        if (!g.has("token")) {
            String json = r.has("response") ? r.get("response").toString() : null;
            if (r.path("status").asText().equals("failed"))
                throw new Failed(key, r.path("errorCode").asText(), new Encoded(json, null, true), null, false, true, results);
            return (T) results.decode(key, json, type.type());
        }
        Attempt a = new Attempt() {
            public String key() { return key; }
            public String token() { return g.get("token").asText(); }
            public int number() { return g.get("attempt").asInt(); }
            public Optional<Previous> previous() { return Optional.empty(); }
            public String effectId() { return g.get("effectId").asText(); }
            public int redrives() { return g.path("redrives").asInt(); }
            public Optional<Instant> redriveUntil() { return Optional.ofNullable(g.path("redriveUntil").textValue()).map(Instant::parse); }
            public boolean lost() { return false; }
            public CompletionStage<Throwable> whenLost() { return new CompletableFuture<>(); }
            public void ttl(Duration ttl) {}
        };
        ObjectNode s = JSON.createObjectNode().put("key", key).put("token", a.token());
        Encoded e;
        RUNNING.set(a);
        try {
            e = results.finish(work.run(a), type.type());
        } catch (Exception x) {
            if (x instanceof NotStarted n && n.key() == null && a.redrives() == 0) {
                post("release", s);
                throw new NotStarted(key, n.getMessage(), n.getCause(), false);
            }
            if (x instanceof Failed f && f.key() == null && (a.redrives() == 0 || f.allAttempts)) {
                Encoded y = f.given instanceof Encoded z ? z : results.encode(f.given, Object.class);
                if (f.allAttempts) s.put("allAttempts", true);
                post("fail", with(s.put("errorCode", f.code()), y));
                throw new Failed(key, f.code(), y, f.getCause(), f.allAttempts, y.replayed() || f.replayed(), results);
            }
            post("doubt", s.put("reason", "the run failed"));
            throw new Uncertain(key, a.token(), a.redriveUntil().orElse(null), x);
        } finally {
            RUNNING.remove();
        }
        post("commit", with(s, e));
        return (T) (e.replayed() ? results.decode(key, e.json(), type.type()) : e.value());
    }

    private static ObjectNode with(ObjectNode s, Encoded e) {
        return e.json() == null ? s.put("responseOmitted", true) : s.putRawValue("response", new RawValue(e.json()));
    }

    /** Like once, but no thread waits. The key is settled when the work's stage completes. */
    public <T> CompletableFuture<T> onceAsync(Call call, Class<T> type, Work<? extends CompletionStage<? extends T>> work) {
        return onceAsync(call, ResultType.of(type), work);
    }

    /** The same for a generic type. */
    public <T> CompletableFuture<T> onceAsync(Call call, ResultType<T> type, Work<? extends CompletionStage<? extends T>> work) {
        return CompletableFuture.supplyAsync(() -> once(call, type, a -> work.run(a).toCompletableFuture().get()), r -> new Thread(r).start());
    }

    /** Records that the work of an uncertain attempt was done. */
    public void commit(String key, String token, Object response) {
        post("commit", with(JSON.createObjectNode().put("key", key).put("token", token), results.encode(response, Object.class)));
    }

    /** Records that the work of an uncertain attempt has failed for good. */
    public void fail(String key, String token, Failed failure) {
        post("fail", JSON.createObjectNode().put("key", key).put("token", token).put("errorCode", failure.code()));
    }

    /** Records that the work of an uncertain attempt was not done, and will not be. */
    public void release(String key, String token) {
        post("release", JSON.createObjectNode().put("key", key).put("token", token));
    }

    /** Returns the record of a stored key, if it has one. */
    public Optional<KeyRecord> get(String key) {
        JsonNode r = send(HttpRequest.newBuilder(URI.create(b.endpoints.get(0) + "/v1/namespaces/" + b.namespace + "/records/" + key)));
        r = r.has("record") ? r.get("record") : r;
        return r.has("attempt") ? Optional.of(new KeyRecord(key, r.path("status").asText(), r.path("attempt").asInt(), r.toString())) : Optional.empty();
    }

    /** Returns how many outcomes wait in memory for the cluster to come back. */
    public int unrecorded() {
        return 0;
    }

    /** Waits for what the client still has to record. */
    @Override
    public void close() {}

    private JsonNode post(String op, ObjectNode body) {
        JsonNode n = send(HttpRequest.newBuilder(URI.create(b.endpoints.get(0) + "/v1/namespaces/" + b.namespace + "/" + op))
                .header("Content-Type", "application/json").POST(HttpRequest.BodyPublishers.ofString(body.toString())));
        String code = n.path("code").textValue(), key = body.get("key").asText();
        if ("idempotency_uncertain".equals(code)) throw new Uncertain(key, null, null, null);
        if (code != null) throw Refused.of(new Refused.Problem(code, key, n.path("detail").asText(), Duration.ZERO, null, false), null);
        return n;
    }

    private JsonNode send(HttpRequest.Builder r) {
        try {
            return JSON.readTree(http.send(r.build(), HttpResponse.BodyHandlers.ofString()).body());
        } catch (java.io.IOException | InterruptedException e) {
            throw Refused.of(new Refused.Problem("idempotency_unavailable", null, e.toString(), Duration.ZERO, null, true), e);
        }
    }

    /** How to reach the cluster. */
    public static final class Builder {
        List<String> endpoints = List.of(String.valueOf(System.getenv("ONCED_ENDPOINTS")).split(","));
        String namespace = "default";
        Codec codec = JacksonCodec.STANDARD;

        private Builder() {}

        public Builder endpoints(String... urls) { return endpoints(List.of(urls)); }
        public Builder endpoints(List<String> urls) { endpoints = List.of(String.join(",", urls).split(",")); return this; }
        public Builder namespace(String name) { namespace = name; return this; }
        public Builder codec(Codec codec) { this.codec = codec; return this; }
        public Builder token(String token) { return this; }
        public Builder tokenFile(Path file) { return this; }
        public Builder caFile(Path file) { return this; }
        public Builder clientCertificate(Path file) { return this; }
        public Builder lineage(String lineage) { return this; }
        public Builder budget(Duration budget) { return this; }
        public Builder tryTimeout(Duration timeout) { return this; }
        public Builder settleTimeout(Duration timeout) { return this; }
        public Builder discovery(boolean on) { return this; }
        public Builder batching(boolean on) { return this; }
        public Builder maxConnections(int most) { return this; }
        public Builder executor(Executor executor) { return this; }
        public Onced build() { return new Onced(this); }
    }
}
