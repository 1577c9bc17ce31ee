package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.net.http.HttpHeaders;

/**
 * The response to a try. All tries of a batch share its head.
 *
 * @param body a missing node if it is not JSON
 * @param sentAt when the request was sent, by the monotonic clock: a lease counts from here
 */
record Response(int status, Headers headers, JsonNode body, long sentAt) {
    /** The headers that a client reads. One that is absent is empty. */
    record Headers(
            String node,
            String leader,
            String members,
            String time,
            String lineage,
            String generation,
            String retryAfter) {
        static Headers of(HttpHeaders h) {
            return new Headers(
                    h.firstValue("Onced-Node").orElse(""),
                    h.firstValue("Onced-Leader").orElse(""),
                    h.firstValue("Onced-Members").orElse(""),
                    h.firstValue("Onced-Time").orElse(""),
                    h.firstValue("Onced-Lineage").orElse(""),
                    h.firstValue("Onced-Generation").orElse("0"),
                    h.firstValue("Retry-After").orElse(""));
        }
    }

    /** Returns a field of the body, or "". */
    String textField(String field) {
        return body.path(field).asText("");
    }
}
