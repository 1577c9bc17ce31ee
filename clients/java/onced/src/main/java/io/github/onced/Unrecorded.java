package io.github.onced;

import java.time.Instant;
import java.util.Optional;

/**
 * The work has ended, but its outcome could not be recorded in time. If the cluster was unavailable, the client keeps
 * sending a result or a failure until it is closed. The cause is what the work threw, or else why the cluster did not
 * record it.
 */
public final class Unrecorded extends OncedException {
    private static final long serialVersionUID = 1L;

    private final String token;
    private final Instant redriveUntil;
    private final transient Object value;

    Unrecorded(String key, String token, Instant redriveUntil, Object value, String message, Throwable cause) {
        super("unrecorded", key, message, cause);
        this.token = token;
        this.redriveUntil = redriveUntil;
        this.value = value;
    }

    /** Returns the fencing token for {@link Onced#commit}, {@link Onced#fail} or {@link Onced#release}. */
    public String token() {
        return token;
    }

    /** Returns until when a retry of the call can settle the key. It is empty if the call cannot be redriven. */
    public Optional<Instant> redriveUntil() {
        return Optional.ofNullable(redriveUntil);
    }

    /** Returns what the work returned, or null if it threw. */
    public Object value() {
        return value;
    }
}
