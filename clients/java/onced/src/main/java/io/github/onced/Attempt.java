package io.github.onced;

import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletionStage;

/** What guarded work can find out about its own run. */
public interface Attempt {
    /**
     * The attempt before this one.
     *
     * @param ended how it ended. If that is "lapsed" it may have run, so check before you start
     */
    record Previous(int number, String ended) {}

    /** Returns the attempt whose work this thread is running. Throws {@link IllegalStateException} if there is none. */
    static Attempt current() {
        Attempt attempt = GuardedRun.CURRENT_ATTEMPT.get();
        if (attempt == null) {
            throw new IllegalStateException("this thread is not running guarded work");
        }
        return attempt;
    }

    /** Returns the key as it is stored. */
    String key();

    /** Returns the fencing token. Pass it on to systems that can compare it. */
    String token();

    /** Returns 1 for the first attempt with the key. */
    int number();

    /** Returns the attempt before this one. */
    Optional<Previous> previous();

    /**
     * Returns the id by which the receiver recognises this effect in every attempt. Throws {@link IllegalStateException}
     * if the call has no {@link Call#redriveFor}.
     */
    String effectId();

    /**
     * Returns the {@link #effectId} and the suffix, with nothing between them. Send it as the receiver's idempotency
     * key, with another suffix for each effect. Throws {@link IllegalStateException} if there is no id.
     */
    default String effectIdWith(String suffix) {
        return effectId() + Objects.requireNonNull(suffix, "the suffix is null");
    }

    /** Returns how many earlier attempts had the same effect id. */
    int redrives();

    /** Returns the end of the window for redrives, in the cluster's time. It is empty if there will be none. */
    Optional<Instant> redriveUntil();

    /** Returns whether the lease is lost, so that another attempt may hold the key. Long work should then stop. */
    boolean lost();

    /** Returns a stage that completes with the reason when the lease is lost. */
    CompletionStage<Throwable> whenLost();

    /** Sets how long the outcome of this run is replayed, within 1 ms and 365 days. It replaces {@link Call#ttl}. */
    void ttl(Duration ttl);
}
