package io.github.onced;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/**
 * A cluster in memory, with a clock that only the test moves. <b>It is only for tests.</b>
 *
 * <pre>{@code
 * MemoryCluster cluster = new MemoryCluster();
 * Shop shop = new Shop(cluster.builder().namespace("shop").build());
 * shop.pay(order);
 * cluster.advance(Duration.ofDays(9)); // the key is forgotten, unless its namespace keeps keys for ever
 * }</pre>
 *
 * It creates each namespace on its first use, with the default policy. Threads can share it.
 */
public final class MemoryCluster {
    private final Map<String, MemoryNamespace> namespaces = new HashMap<>();
    private long now = System.currentTimeMillis();

    /** Creates a cluster without keys. Its clock shows the current time. */
    public MemoryCluster() {}

    /** Returns a builder of clients that share this cluster's keys. */
    public Onced.Builder builder() {
        return Onced.builder().useMemoryCluster(this);
    }

    /** Lets a namespace never forget a key, as {@code onced ns set NAME --keep-forever} does. Returns this cluster. */
    public MemoryCluster keepForever(String namespace) {
        getOrCreateNamespace(Onced.Builder.requireValidNamespaceName(namespace)).keepSettledRecordsForever();
        return this;
    }

    /** Moves the clock forward, so that outcomes expire, windows for redrives end, and keys are forgotten. */
    public synchronized void advance(Duration by) {
        now += Math.max(0, by.toMillis());
        namespaces.values().forEach(namespace -> namespace.advanceClockAndExpireRecords(now));
    }

    synchronized MemoryNamespace getOrCreateNamespace(String name) {
        return namespaces.computeIfAbsent(name, unused -> new MemoryNamespace(now));
    }
}
