package io.github.onced;

import java.lang.System.Logger.Level;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The warnings of a client, each given once for its cause. */
final class Log {
    private static final System.Logger LOGGER = System.getLogger("io.github.onced");
    private static final int MAX_REMEMBERED_WARNINGS = 1000;

    private final Set<String> warned = ConcurrentHashMap.newKeySet();

    void warnOnce(String message) {
        warnOnce(message, "");
    }

    /** The detail may differ each time. */
    void warnOnce(String message, String detail) {
        if (warned.size() >= MAX_REMEMBERED_WARNINGS) {
            warned.clear();
        }
        if (warned.add(message)) {
            LOGGER.log(Level.WARNING, "onced: " + message + (detail.isEmpty() ? "" : " (" + detail + ")"));
        }
    }

    /** Gives a warning about one key, however many there are. */
    static void warnAlways(String message) {
        LOGGER.log(Level.WARNING, "onced: " + message);
    }

    static void error(String message, Throwable cause) {
        LOGGER.log(Level.ERROR, "onced: " + message, cause);
    }
}
