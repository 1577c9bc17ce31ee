package io.github.onced.spring;

import io.github.onced.Onced;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Reads a key, which needs a quorum, the namespace and a valid API token. It never holds up a probe for long. */
final class ClusterHealth {
    private static final long MAX_WAIT_MS = 500;
    private static final long RESPONSE_TIMEOUT_MS = 3000; // a slower response counts as none

    /** The error is null if the cluster has responded. */
    record Report(String error, Map<String, Object> details) {}

    private final Onced client;
    private FutureTask<?> read;
    private long began;
    private volatile String lastError = "the cluster has not responded yet";

    ClusterHealth(Onced client) {
        this.client = client;
    }

    Report check() {
        String error = probeClusterForError();
        Map<String, Object> details = new LinkedHashMap<>();
        details.put("namespace", client.namespace());
        details.put("unrecorded", client.unrecorded());
        if (error != null) {
            details.put("error", error);
        }
        return new Report(error, details);
    }

    private String probeClusterForError() {
        FutureTask<?> current;
        long waited;
        synchronized (this) {
            if (read == null || read.isDone()) {
                startProbeThread();
            }
            current = read;
            waited = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - began);
        }
        try {
            current.get(MAX_WAIT_MS, TimeUnit.MILLISECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        } catch (ExecutionException | TimeoutException e) {
            if (waited > RESPONSE_TIMEOUT_MS && lastError == null) {
                return "the cluster has not responded for " + waited + " ms";
            }
        }
        return lastError;
    }

    private void startProbeThread() {
        began = System.nanoTime();
        read = new FutureTask<>(this::readHealthKey, null);
        Thread thread = new Thread(read, "onced-health");
        thread.setDaemon(true);
        thread.start();
    }

    private void readHealthKey() {
        try {
            client.get("onced:health");
            lastError = null;
        } catch (RuntimeException e) {
            lastError = String.valueOf(e.getMessage());
        }
    }
}
