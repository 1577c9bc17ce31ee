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
 * cluster.advance(Duration.ofDays(9)); // the receipt is gone, and a repeat is refused for ever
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

    /**
     * Lets a namespace forget a key 8 days after its outcome, as {@code onced ns set NAME --keep-forever=false} does.
     * The key can then run again. Returns this cluster.
     */
    public MemoryCluster forgetAfterRetention(String namespace) {
        getOrCreateNamespace(Onced.Builder.requireValidNamespaceName(namespace)).setKeepsForever(false);
        return this;
    }

    /** Lets a namespace never forget a key, which is the default. Returns this cluster. */
    public MemoryCluster keepForever(String namespace) {
        getOrCreateNamespace(Onced.Builder.requireValidNamespaceName(namespace)).setKeepsForever(true);
        return this;
    }

    /** Moves the clock forward, so that outcomes expire, and windows for redrives and retentions end. */
    public synchronized void advance(Duration by) {
        now += Math.max(0, by.toMillis());
        namespaces.values().forEach(namespace -> namespace.advanceClockAndExpireRecords(now));
    }

    synchronized MemoryNamespace getOrCreateNamespace(String name) {
        return namespaces.computeIfAbsent(name, unused -> new MemoryNamespace(now));
    }
}
