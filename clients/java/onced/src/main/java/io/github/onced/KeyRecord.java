package io.github.onced;

import java.io.IOException;
import java.util.Optional;

/**
 * What the cluster knows about a key.
 *
 * @param status "pending", "uncertain", "committed", "failed", "released", "cancelled" or "expired"
 * @param attempt the number of the last attempt
 * @param json the whole record, as in the API
 */
public record KeyRecord(String key, String status, int attempt, String json) {
    /** Returns the key as its caller gave it. Only an unsettled record has it, with {@link Call#keepSentKey}. */
    public Optional<String> sentKey() {
        return textField("sentKey");
    }

    /** Returns the {@link Call#correlationId} of the last attempt. */
    public Optional<String> correlationId() {
        return textField("correlationId");
    }

    /** Returns why the holder has reported a doubt. It names the type of the error. */
    public Optional<String> doubtReason() {
        return textField("doubtReason");
    }

    private Optional<String> textField(String field) {
        try {
            return Optional.ofNullable(Json.read(json).path(field).textValue());
        } catch (IOException e) {
            return Optional.empty();
        }
    }
}
