package io.github.onced;

import java.time.Instant;
import java.util.Optional;

/**
 * Nobody knows whether the work was done. Do not use a new key: that can do the work twice. Ask the service that does
 * the work, then call {@link Onced#commit}, {@link Onced#fail} or {@link Onced#release} with this error's key and
 * fencing token, or run {@code onced resolve}.
 */
public final class Uncertain extends OncedException {
    private static final long serialVersionUID = 1L;

    private final String token;
    private final Instant redriveUntil;

    Uncertain(String key, String token, Instant redriveUntil, Throwable cause) {
        super(
                "idempotency_uncertain",
                key,
                "the outcome is unknown, and "
                        + (redriveUntil == null
                                ? "the work does not run again: check what happened, then run onced resolve"
                                : "a retry can settle it until " + redriveUntil)
                        + (cause == null ? "" : " (" + cause + ")"),
                cause);
        this.token = token;
        this.redriveUntil = redriveUntil;
    }

    /** Returns the fencing token. It is empty if an earlier attempt is uncertain, and this call ran nothing. */
    public Optional<String> token() {
        return Optional.ofNullable(token);
    }

    /** Returns until when a retry of the call can settle the key. It is empty if the key needs an operator. */
    public Optional<Instant> redriveUntil() {
        return Optional.ofNullable(redriveUntil);
    }

    /** Returns a copy for a key that no retry can settle. */
    Uncertain withoutRedriveDeadline() {
        return new Uncertain(key(), token, null, getCause());
    }
}
