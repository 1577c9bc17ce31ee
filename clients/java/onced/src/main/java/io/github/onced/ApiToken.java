package io.github.onced;

import java.nio.file.Path;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/**
 * The API token that calls send. A new one in its file may be half written, so the old one is kept until the new one is
 * accepted, or the old one is refused.
 */
final class ApiToken {
    private static final long RETRY_REFUSED_AFTER_NANOS = TimeUnit.SECONDS.toNanos(5);

    private final Path file; // null if the token is fixed
    private final ReloadingFileValue<String> saved;
    private final Log log;
    private final LongSupplier clock;
    private String current;
    private String refused; // the file's token, which is tried again after a pause
    private long refusedAt;

    /** Throws IllegalArgumentException if the file is not usable now. */
    ApiToken(String fixed, Path file, Log log, LongSupplier clock) {
        this.file = file;
        this.log = log;
        this.clock = clock;
        saved = file == null
                ? new ReloadingFileValue<>(List.of(), none -> fixed, log)
                : new ReloadingFileValue<>(
                        List.of(file),
                        texts -> HttpTransport.stripAndValidateApiToken(texts.get(0), file.toString()),
                        log);
        current = saved.get(false);
    }

    /** Returns the token to send, or null. */
    synchronized String get() {
        String newest = saved.get(false);
        boolean paused =
                refused != null && refused.equals(newest) && clock.getAsLong() - refusedAt < RETRY_REFUSED_AFTER_NANOS;
        return paused ? current : newest;
    }

    /** Records the status of a response, and returns whether another token may succeed. */
    synchronized boolean rotateAndCheckIfResendNeeded(String sent, int status) {
        if (file == null) {
            return false;
        }
        String newest = saved.get(status == 401);
        if (status != 401) {
            if (newest.equals(sent) && status / 100 == 2) {
                current = sent;
            }
            return false;
        }
        if (current.equals(sent)) {
            current = newest;
        } else if (newest.equals(sent)) {
            refused = sent;
            refusedAt = clock.getAsLong();
            log.warnOnce("the previous API token stays in use: the cluster refuses the new one in " + file);
        }
        return !Objects.equals(get(), sent);
    }
}
