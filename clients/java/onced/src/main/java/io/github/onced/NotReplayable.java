package io.github.onced;

import java.util.List;

/**
 * The work was done before, but its result cannot be returned as it was. The result was not kept, has lost its secrets,
 * or cannot be read as the type that was asked for. Do not repeat the work with a new key.
 */
public final class NotReplayable extends OncedException {
    private static final long serialVersionUID = 1L;

    private final transient Object stored;
    private final String[] redacted;

    NotReplayable(String key, String why, Throwable cause) {
        this(key, why, cause, null, List.of());
    }

    private NotReplayable(String key, String why, Throwable cause, Object stored, List<String> redacted) {
        super("not_replayable", key, "it was done before, and " + why, cause);
        this.stored = stored;
        this.redacted = redacted.toArray(String[]::new);
    }

    static NotReplayable afterRedaction(String key, Object stored, List<String> redacted) {
        String why = "the secrets in its result were redacted, at " + redacted + ": stored() has the rest";
        return new NotReplayable(key, why, null, stored, redacted);
    }

    /**
     * Returns the result with "[REDACTED]" in place of its secrets, or null if {@link #redacted} is empty. It has the
     * type of the call's result. If that type cannot hold the text, as a number cannot, it consists of maps and lists.
     */
    public Object stored() {
        return stored;
    }

    /** Returns the JSON pointers of the redacted values, if redaction is the reason. "" stands for all further ones. */
    public List<String> redacted() {
        return List.of(redacted);
    }
}
