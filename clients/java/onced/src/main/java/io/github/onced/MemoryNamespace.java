package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.net.http.HttpHeaders;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Stands in for one namespace of a cluster in tests. It has the default policy, and the time of its cluster. */
final class MemoryNamespace implements Transport {
    static final String ENDPOINT = "http://memory.invalid";
    private static final HttpHeaders NO_HEADERS = HttpHeaders.of(Map.of(), (name, value) -> true);
    private static final long LEASE_MS = 3_600_000;
    private static final long TTL_MS = Duration.ofHours(24).toMillis();
    private static final long RETENTION_MS = Duration.ofHours(168).toMillis();
    private static final long MAX_KEY_TIME_AHEAD_MS = Duration.ofHours(24).toMillis();
    private static final long EARLIEST_KEY_TIME_MS = 1_609_459_200_000L;
    private static final Pattern UUID7 =
            Pattern.compile("(\\p{XDigit}{8})-(\\p{XDigit}{4})-7\\p{XDigit}{3}-[89abAB]\\p{XDigit}{3}-\\p{XDigit}{12}");

    private final Map<String, ObjectNode> records = new HashMap<>();
    private final MemoryClusterWarnings warnings = new MemoryClusterWarnings();
    private long lastToken;
    private long now;
    private long removalHorizon; // a key that was created until then may have been removed
    private boolean keepsForever = true;

    MemoryNamespace(long now) {
        this.now = now;
    }

    synchronized void setKeepsForever(boolean keeps) {
        keepsForever = keeps;
    }

    /** Sets the time. Then it removes the records whose time is over, and lets outcomes expire. */
    synchronized void advanceClockAndExpireRecords(long millis) {
        now = millis;
        for (ObjectNode record : List.copyOf(records.values())) {
            String status = record.path("status").asText();
            if (status.equals("pending")) {
                warnings.warnThatLeasesNeverEnd();
            }
            if (List.of("committed", "failed").contains(status)
                    && now >= record.path("expiresMs").asLong()) {
                record.put("status", "expired").put("verdict", status).remove("response");
            }
            boolean settled = record.has("verdict");
            if (now < record.path("removalMs").asLong(Long.MAX_VALUE)) {
                continue;
            }
            if (settled && keepsForever) {
                record.remove("removalMs");
                continue;
            }
            String key = record.path("key").asText();
            records.remove(key);
            if (settled) {
                long keyTime = uuid7Timestamp(key) <= now + MAX_KEY_TIME_AHEAD_MS ? uuid7Timestamp(key) : 0;
                removalHorizon = Math.max(
                        removalHorizon, Math.max(record.path("createdMs").asLong(), keyTime));
            }
        }
    }

    /** Returns when a UUIDv7 was created. It returns 0 for any other key, and for a time before 2021. */
    private static long uuid7Timestamp(String key) {
        Matcher uuid = UUID7.matcher(key);
        long created = uuid.matches() ? Long.parseLong(uuid.group(1) + uuid.group(2), 16) : 0;
        return created >= EARLIEST_KEY_TIME_MS ? created : 0;
    }

    /** Reads a duration as the client writes it. */
    private static long durationFieldMillis(JsonNode call, String name, long otherwise) {
        return call.has(name) ? Long.parseLong(call.get(name).asText().replace("ms", "")) : otherwise;
    }

    @Override
    public synchronized Reply sendBlocking(String url, Map<String, String> headers, String body) throws IOException {
        String last = url.substring(url.lastIndexOf('/') + 1);
        if (body == null) {
            return records.containsKey(last)
                    ? jsonReply(200, records.get(last))
                    : problemReply(404, "idempotency_not_found");
        }
        JsonNode call = Json.read(body);
        ObjectNode record = records.get(call.path("key").asText());
        if (last.equals("reserve")) {
            String version = headers.getOrDefault(Digest.VERSION_HEADER, "0");
            return reserve(((ObjectNode) call).put("digestVersion", Integer.parseInt(version)), record);
        }
        if (last.equals("abandon")) { // the client then reserves again, and releases
            return problemReply(404, "route_not_found");
        }
        if (record == null) {
            return problemReply(404, "idempotency_not_found");
        }
        if (!call.path("token").equals(record.path("token"))) {
            return problemReply(409, "idempotency_stale_token");
        }
        return settle(last, call, record);
    }

    private Reply reserve(JsonNode call, ObjectNode record) {
        if (record == null) {
            long keyTime = uuid7Timestamp(call.path("key").asText());
            return keyTime > 0 && keyTime <= removalHorizon
                    ? problemReply(410, "idempotency_key_expired")
                    : grantClaim(call, Json.newObject(), false);
        }
        if (record.has("verdict")) {
            ObjectNode problem = Json.newObject().put("status", 410).put("code", "idempotency_key_expired");
            return jsonReply(410, problem.set("verdict", record.get("verdict")));
        }
        boolean same = isSameWork(call, record);
        if (!same && !record.has("unbound")) {
            return problemReply(422, "idempotency_key_conflict");
        }
        return switch (record.path("status").asText()) {
            case "released" -> grantClaim(call, record, same && isInRedriveWindow(call, record));
            case "pending" -> problemReply(409, "idempotency_in_flight");
            case "uncertain" ->
                isInRedriveWindow(call, record)
                        ? grantClaim(call, record, true)
                        : problemReply(409, "idempotency_uncertain");
            default -> jsonReply(200, successReplyBody("replayed", record));
        };
    }

    private static boolean isSameWork(JsonNode call, ObjectNode record) {
        return record.path("requestHash").equals(call.path("requestHash"))
                && record.path("operation").equals(call.path("operation"));
    }

    /** Returns whether a call may have the effect id of a record. */
    private boolean isInRedriveWindow(JsonNode call, ObjectNode record) {
        return record.has("effectId") && call.has("redriveFor") && now < redriveWindowEnd(call, record);
    }

    /** Of the windows of two attempts, the shorter one applies. */
    private static long redriveWindowEnd(JsonNode call, ObjectNode record) {
        long asked = record.path("effectSinceMs").asLong() + durationFieldMillis(call, "redriveFor", 0);
        return Math.min(asked, record.path("redriveUntilMs").asLong());
    }

    /** The caller may have adopted the digest of the old record, and its retries must find it again. */
    private static int digestVersionOfNextClaim(JsonNode call, ObjectNode old) {
        int own = call.path("digestVersion").asInt();
        boolean mayBeAdopted = old.has("attempt")
                && old.path("requestHash").equals(call.path("requestHash"))
                && (!old.has("unbound") || old.has("effectId"));
        return mayBeAdopted ? Math.min(own, old.path("digestVersion").asInt()) : own;
    }

    private Reply grantClaim(JsonNode call, ObjectNode old, boolean sameEffect) {
        ObjectNode record = Json.newObject().put("status", "pending").put("token", String.valueOf(++lastToken));
        record.put("attempt", old.path("attempt").asInt() + 1);
        copyFields(call, record, List.of("key", "operation", "requestHash", "attemptId", "correlationId", "sentKey"));
        int digestVersion = digestVersionOfNextClaim(call, old);
        if (digestVersion > 0) {
            record.put("digestVersion", digestVersion);
        }
        record.put("createdMs", old.path("createdMs").asLong(now))
                .put("ttlMs", durationFieldMillis(call, "ttl", TTL_MS));
        boolean redrive = old.path("status").asText().equals("uncertain");
        if (call.has("redriveFor")) {
            long until = sameEffect ? redriveWindowEnd(call, old) : now + durationFieldMillis(call, "redriveFor", 0);
            record.put("redriveUntilMs", until)
                    .put("redriveUntil", Instant.ofEpochMilli(until).toString());
            record.put("effectId", UUID.randomUUID().toString().replace("-", ""))
                    .put("effectSinceMs", now);
            if (sameEffect) {
                copyFields(old, record, List.of("effectId", "effectSinceMs"));
            }
            record.put("redrives", redrive ? old.path("redrives").asInt() + 1 : 0);
        }
        records.put(call.get("key").asText(), record);
        ObjectNode grant = successReplyBody("reserved", record).put("exclusive", true);
        copyFields(record, grant, List.of("token", "attemptId", "attempt", "effectId", "redriveUntil", "redrives"));
        if (old.has("attempt")) {
            grant.putObject("previousAttempt")
                    .put("attempt", old.get("attempt").asInt())
                    .put("ended", redrive ? "lapsed" : "released");
        }
        return jsonReply(201, grant);
    }

    private Reply settle(String op, JsonNode call, ObjectNode record) {
        String status = record.path("status").asText();
        String next = switch (op) {
            case "commit" -> "committed";
            case "fail" -> "failed";
            case "release" -> "released";
            case "doubt" -> "uncertain";
            default -> status;
        };
        if (status.equals("pending") || status.equals("uncertain")) {
            record.put("status", next);
            copyFields(call, record, List.of("response", "responseOmitted", "errorCode", "unbound"));
            if (!next.equals("pending") && !next.equals("uncertain")) {
                record.remove("sentKey");
                setExpiryAndRemovalTimes(call, record);
                warnings.warnIfResultTooLargeOrSecret(record.path("operation").asText(), call.path("response"));
            }
            if (op.equals("doubt")) {
                record.set("doubtReason", call.get("reason"));
            }
        } else if (!record.path("verdict").asText(status).equals(next)) {
            return problemReply(
                    409, status.equals("released") ? "idempotency_stale_token" : "idempotency_already_settled");
        }
        String outcome = op.equals("doubt") ? "doubted" : next;
        return jsonReply(200, successReplyBody(op.equals("extend") ? "extended" : outcome, record));
    }

    private void setExpiryAndRemovalTimes(JsonNode call, ObjectNode record) {
        long expires =
                now + durationFieldMillis(call, "ttl", record.path("ttlMs").asLong());
        boolean released = record.path("status").asText().equals("released");
        long removal =
                released ? Math.max(expires, record.path("redriveUntilMs").asLong()) : expires + RETENTION_MS;
        record.put("expiresMs", expires).put("removalMs", removal);
    }

    private static void copyFields(JsonNode from, ObjectNode to, List<String> names) {
        names.stream().filter(from::has).forEach(name -> to.set(name, from.get(name)));
    }

    private static ObjectNode successReplyBody(String outcome, ObjectNode record) {
        return Json.newObject()
                .put("outcome", outcome)
                .put("leaseRemainingMs", LEASE_MS)
                .set("record", record);
    }

    private static Reply problemReply(int status, String code) {
        ObjectNode problem = Json.newObject().put("status", status).put("code", code);
        return jsonReply(status, code.equals("idempotency_in_flight") ? problem.put("retryAfterMs", 10) : problem);
    }

    private static Reply jsonReply(int status, JsonNode body) {
        return new Reply(status, NO_HEADERS, body.toString());
    }
}
