package io.github.onced;

/**
 * A result that is JSON already. Work may return it, or give it to {@link Failed} as the response, and it is recorded
 * as it is.
 *
 * @param json the recorded form, or null to record the response as omitted
 * @param value what the caller gets, unless it is replayed
 * @param replayed an earlier attempt made it, so the caller gets what the JSON decodes to
 */
record EncodedResult(String json, Object value, boolean replayed) {}
