package io.github.onced;

import java.time.Instant;

/** What has become of the reserves of one attempt: whether one may have been applied, and until when one still may be. */
final class SentTries {
    /** The cluster's generation when the first reserve began. */
    final long generation;

    boolean maybeApplied;
    /** Whether a reserve had no deadline, because the cluster's time was not known yet. */
    boolean sentWithoutDeadline;
    /** The latest deadline, in the cluster's time. */
    Instant latestDeadline = Instant.MIN;

    SentTries(long generation) {
        this.generation = generation;
    }

    /** Notes a try's deadline, which may be null. */
    void trackLatestDeadline(Instant deadline) {
        if (deadline == null) {
            sentWithoutDeadline = true;
        } else if (deadline.isAfter(latestDeadline)) {
            latestDeadline = deadline;
        }
    }
}
