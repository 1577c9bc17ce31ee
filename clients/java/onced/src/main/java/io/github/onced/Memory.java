package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.net.http.HttpHeaders;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/** Stands in for a cluster in tests. It has the default rules of a namespace, and no time: nothing expires. */
final class Memory implements Transport {
    static final String ENDPOINT = "http://memory.invalid";
    private static final HttpHeaders NO_HEADERS = HttpHeaders.of(Map.of(), (name, value) -> true);
    private static final long LEASE_MS = 3_600_000;

    private final Map<String, ObjectNode> records = new HashMap<>();
    private long lastToken;

    @Override
    public synchronized Reply send(String url, Map<String, String> headers, String body) throws IOException {
        String last = url.substring(url.lastIndexOf('/') + 1);
        if (body == null) {
            return records.containsKey(last) ? reply(200, records.get(last)) : problem(404, "idempotency_not_found");
        }
        JsonNode call = Json.read(body);
        ObjectNode record = records.get(call.path("key").asText());
        if (last.equals("reserve")) {
            return reserve(call, record);
        }
        if (last.equals("abandon")) { // it would need a clock, so the client reserves again and releases
            return problem(404, "route_not_found");
        }
        if (record == null) {
            return problem(404, "idempotency_not_found");
        }
        if (!call.path("token").equals(record.path("token"))) {
            return problem(409, "idempotency_stale_token");
        }
        return settle(last, call, record);
    }

    private Reply reserve(JsonNode call, ObjectNode record) {
        if (record == null) {
            return grant(call, Json.object());
        }
        boolean same = record.path("requestHash").equals(call.path("requestHash"))
                && record.path("operation").equals(call.path("operation"));
        if (!same && !record.has("unbound")) {
            return problem(422, "idempotency_key_conflict");
        }
        return switch (record.path("status").asText()) {
            case "released" -> grant(call, record);
            case "pending" -> problem(409, "idempotency_in_flight");
            case "uncertain" ->
                record.has("effectId") && call.has("redriveFor")
                        ? grant(call, record)
                        : problem(409, "idempotency_uncertain");
            default -> reply(200, outcome("replayed", record));
        };
    }

    private Reply grant(JsonNode call, ObjectNode old) {
        ObjectNode record = Json.object().put("status", "pending").put("token", String.valueOf(++lastToken));
        record.put("attempt", old.path("attempt").asInt() + 1);
        copy(call, record, List.of("key", "operation", "requestHash", "attemptId", "correlationId", "sentKey"));
        boolean redrive = old.path("status").asText().equals("uncertain");
        if (call.has("redriveFor")) {
            long window = Long.parseLong(call.get("redriveFor").asText().replace("ms", ""));
            record.put("effectId", UUID.randomUUID().toString().replace("-", ""));
            record.put("redriveUntil", Instant.now().plusMillis(window).toString());
            copy(old, record, List.of("effectId", "redriveUntil"));
            record.put("redrives", redrive ? old.path("redrives").asInt() + 1 : 0);
        }
        records.put(call.get("key").asText(), record);
        ObjectNode grant = outcome("reserved", record).put("exclusive", true);
        copy(record, grant, List.of("token", "attemptId", "attempt", "effectId", "redriveUntil", "redrives"));
        if (old.has("attempt")) {
            grant.putObject("previousAttempt")
                    .put("attempt", old.get("attempt").asInt())
                    .put("ended", redrive ? "lapsed" : "released");
        }
        return reply(201, grant);
    }

    private static Reply settle(String op, JsonNode call, ObjectNode record) {
        String status = record.path("status").asText();
        String next =
                switch (op) {
                    case "commit" -> "committed";
                    case "fail" -> "failed";
                    case "release" -> "released";
                    case "doubt" -> "uncertain";
                    default -> status;
                };
        if (status.equals("pending") || status.equals("uncertain")) {
            record.put("status", next);
            copy(call, record, List.of("response", "responseOmitted", "errorCode", "unbound"));
            if (!next.equals("pending") && !next.equals("uncertain")) {
                record.remove("sentKey");
            }
            if (op.equals("doubt")) {
                record.set("doubtReason", call.get("reason"));
            }
        } else if (!status.equals(next)) {
            return problem(409, status.equals("released") ? "idempotency_stale_token" : "idempotency_already_settled");
        }
        String outcome = op.equals("doubt") ? "doubted" : next;
        return reply(200, outcome(op.equals("extend") ? "extended" : outcome, record));
    }

    private static void copy(JsonNode from, ObjectNode to, List<String> names) {
        names.stream().filter(from::has).forEach(name -> to.set(name, from.get(name)));
    }

    private static ObjectNode outcome(String outcome, ObjectNode record) {
        return Json.object()
                .put("outcome", outcome)
                .put("leaseRemainingMs", LEASE_MS)
                .set("record", record);
    }

    private static Reply problem(int status, String code) {
        ObjectNode problem = Json.object().put("status", status).put("code", code);
        return reply(status, code.equals("idempotency_in_flight") ? problem.put("retryAfterMs", 10) : problem);
    }

    private static Reply reply(int status, JsonNode body) {
        return new Reply(status, NO_HEADERS, body.toString());
    }
}
