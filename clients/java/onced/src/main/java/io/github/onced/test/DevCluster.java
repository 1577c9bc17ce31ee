package io.github.onced.test;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.onced.Onced;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * A real cluster in memory for tests. It runs {@code onced dev}: the program that ONCED_BIN names, or else the one on
 * the PATH.
 *
 * <pre>
 * &#64;RegisterExtension
 * static final DevCluster cluster = DevCluster.start();
 * </pre>
 *
 * JUnit stops it after the class, or after each test if the field is not static. You can also close it yourself.
 */
public final class DevCluster implements AutoCloseable, BeforeAllCallback, AfterAllCallback, AfterEachCallback {
    private final Process process;
    private final Thread atExit;
    private final List<String> endpoints;
    private Onced client;
    private String owner; // the test class after which it stops

    private DevCluster(Process process, Thread atExit, List<String> endpoints) {
        this.process = process;
        this.atExit = atExit;
        this.endpoints = endpoints;
    }

    /** Starts one node, and returns when it is ready. */
    public static DevCluster start() {
        return start(1);
    }

    /** Starts 1 to 5 nodes, and returns when they are ready. */
    public static DevCluster start(int nodes) {
        if (nodes < 1 || nodes > 5) {
            throw new IllegalArgumentException("a development cluster has 1 to 5 nodes, not " + nodes);
        }

        String program = System.getenv().getOrDefault("ONCED_BIN", "").strip();
        for (int tries = 1; ; tries++) {
            // Not the default port, where a program that is not under test would find this cluster.
            int port = 30_000 + 50 * ThreadLocalRandom.current().nextInt(50);
            ProcessBuilder command = new ProcessBuilder(
                    program.isEmpty() ? "onced" : program,
                    "dev",
                    "--nodes",
                    "" + nodes,
                    "--port",
                    "" + port,
                    "-o",
                    "json");
            command.environment().keySet().removeIf(name -> name.startsWith("ONCED_"));

            Process process;
            try {
                process = command.redirectErrorStream(true).start();
            } catch (IOException e) {
                throw new UncheckedIOException(
                        "onced cannot be started: put it on the PATH, or name it in ONCED_BIN", e);
            }
            Thread atExit = new Thread(process::destroyForcibly);
            Runtime.getRuntime().addShutdownHook(atExit);

            StringBuffer startupOutput = new StringBuffer();
            List<String> endpoints = readEndpointsFromOutput(process, startupOutput);
            DevCluster cluster = new DevCluster(process, atExit, endpoints);
            if (!endpoints.isEmpty()) {
                return cluster;
            }

            cluster.close();
            if (process.exitValue() != 78 || tries == 10) { // 78: a port is taken
                throw new IllegalStateException("onced dev did not become ready: " + startupOutput);
            }
        }
    }

    /** Reads the output for as long as the process runs. Returns an empty list if it never says that it is ready. */
    private static List<String> readEndpointsFromOutput(Process process, StringBuffer startupOutput) {
        CompletableFuture<List<String>> ready = new CompletableFuture<>();
        Thread reader = new Thread(
                () -> {
                    try (var output = process.inputReader()) {
                        for (String line = output.readLine(); line != null; line = output.readLine()) {
                            if (ready.isDone()) {
                                System.err.println(line);
                            } else if (line.startsWith("{") && line.contains("\"endpoints\"")) {
                                List<String> found = new ArrayList<>();
                                new ObjectMapper()
                                        .readTree(line)
                                        .path("endpoints")
                                        .forEach(url -> found.add(url.asText()));
                                ready.complete(List.copyOf(found));
                            } else {
                                startupOutput.append(line).append('\n');
                            }
                        }
                        process.onExit().join();
                    } catch (IOException e) {
                        startupOutput.append(e);
                    }
                    ready.complete(List.of());
                },
                "onced-dev");

        reader.setDaemon(true);
        reader.start();
        return ready.completeOnTimeout(List.of(), 2, TimeUnit.MINUTES).join();
    }

    /** Returns the base URLs of the nodes. */
    public List<String> endpoints() {
        return endpoints;
    }

    /** Returns a builder for this cluster, with no API token and whatever lineage it has. */
    public Onced.Builder builder() {
        return Onced.builder()
                .endpoints(endpoints)
                .namespace("default")
                .token("")
                .lineage("any");
    }

    /** Returns a client that is closed with the cluster. It is the same one each time. */
    public synchronized Onced client() {
        if (client == null) {
            client = builder().build();
        }
        return client;
    }

    /** Stops the cluster. Its records are gone. */
    @Override
    public synchronized void close() {
        if (client != null) {
            client.close();
        }
        process.destroyForcibly().onExit().join();
        try {
            Runtime.getRuntime().removeShutdownHook(atExit);
        } catch (IllegalStateException e) {
            // The JVM is ending already.
        }
    }

    @Override
    public synchronized void beforeAll(ExtensionContext context) {
        if (owner == null) {
            owner = context.getUniqueId();
        }
    }

    @Override
    public synchronized void afterAll(ExtensionContext context) {
        if (context.getUniqueId().equals(owner)) { // not after a nested class
            close();
        }
    }

    @Override
    public synchronized void afterEach(ExtensionContext context) {
        if (owner == null) {
            close();
        }
    }
}
