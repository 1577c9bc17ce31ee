package io.github.onced;

import java.lang.System.Logger.Level;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The warnings of a client, each given once for its cause. */
final class Log {
    private static final System.Logger LOGGER = System.getLogger("io.github.onced");
    private static final int MOST_CAUSES = 1000;

    private final Set<String> warned = ConcurrentHashMap.newKeySet();

    void warn(String message) {
        warn(message, "");
    }

    /** The detail may differ each time. */
    void warn(String message, String detail) {
        if (warned.size() >= MOST_CAUSES) {
            warned.clear();
        }
        if (warned.add(message)) {
            LOGGER.log(Level.WARNING, "onced: " + message + (detail.isEmpty() ? "" : " (" + detail + ")"));
        }
    }

    /** Gives a warning about one key, however many there are. */
    static void warnOfKey(String message) {
        LOGGER.log(Level.WARNING, "onced: " + message);
    }

    static void error(String message, Throwable cause) {
        LOGGER.log(Level.ERROR, "onced: " + message, cause);
    }
}
