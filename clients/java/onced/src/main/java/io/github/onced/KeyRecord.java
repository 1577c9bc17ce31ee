package io.github.onced;

/**
 * What the cluster knows about a key.
 *
 * @param status "pending", "uncertain", "committed", "failed", "released", "cancelled" or "expired"
 * @param attempt the number of the last attempt
 * @param json the whole record, as in the API
 */
public record KeyRecord(String key, String status, int attempt, String json) {}
