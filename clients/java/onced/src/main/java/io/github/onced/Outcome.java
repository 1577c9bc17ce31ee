package io.github.onced;

import com.fasterxml.jackson.databind.node.ObjectNode;
import java.nio.charset.StandardCharsets;

/**
 * How work has ended.
 *
 * @param op "commit" or "fail"
 * @param fields the call without its response. It has the key and the fencing token
 * @param response JSON, or null if there is none or it is omitted
 * @param generation the cluster's, when the key was granted
 */
record Outcome(String op, ObjectNode fields, String response, boolean omitted, long generation) {
    /** The response is null if there is none. */
    static Outcome fromEncodedResponse(String op, ObjectNode fields, EncodedResult response, long generation) {
        String json = response == null ? null : response.json();
        return new Outcome(op, fields, json, response != null && json == null, generation);
    }

    String key() {
        return fields.get("key").asText();
    }

    /** Names the attempt. */
    String keyAndFencingTokenLabel() {
        return key() + " (fencing token " + fields.get("token").asText() + ")";
    }

    String verdict() {
        return op.equals("commit") ? "committed" : "failed";
    }

    int responseBytes() {
        return response == null ? 0 : response.getBytes(StandardCharsets.UTF_8).length;
    }

    Outcome withoutResponse() {
        return new Outcome(op, fields, null, true, generation);
    }

    String requestBody() {
        String text = fields.toString();
        String more = omitted ? ",\"responseOmitted\":true" : response == null ? "" : ",\"response\":" + response;
        return text.substring(0, text.length() - 1) + more + "}";
    }
}
