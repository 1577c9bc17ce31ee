package io.github.onced;

import java.util.List;

/** What the builder and the environment have decided. Times are in milliseconds, and the lineage may be null. */
record Settings(
        List<String> endpoints,
        String namespace,
        boolean hasToken,
        String lineage,
        long budget,
        long tryTimeout,
        long settleTimeout,
        boolean discovery,
        boolean batching,
        int maxConnections) {}
