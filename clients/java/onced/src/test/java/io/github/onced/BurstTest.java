package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.onced.test.DevCluster;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Runs main in a JVM that may open 256 files. */
@Timeout(600)
class BurstTest {
    static final int CALLS = 5000;

    @RegisterExtension
    static final DevCluster cluster = DevCluster.start(3);

    @ParameterizedTest
    @ValueSource(strings = {"threads", "futures"})
    void fiveThousandConcurrentCallsSucceedWithFewOpenFiles(String mode, @TempDir Path dir) throws Exception {
        Path output = dir.resolve("output");
        Process jvm = new ProcessBuilder(
                        "sh",
                        "-c",
                        "ulimit -n 256 && exec \"$@\"",
                        "sh",
                        Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                        "-XX:TieredStopAtLevel=1",
                        "-XX:+UseSerialGC",
                        "-cp",
                        System.getProperty("java.class.path"),
                        BurstTest.class.getName() + "$Program",
                        mode,
                        String.join(",", cluster.endpoints()))
                .redirectErrorStream(true)
                .redirectOutput(output.toFile())
                .start();
        try {
            assertTrue(jvm.waitFor(5, TimeUnit.MINUTES), "a thread keeps the JVM alive: " + Files.readString(output));
            assertEquals(0, jvm.exitValue(), Files.readString(output));
        } finally {
            jvm.destroyForcibly();
        }
    }

    static final class Program {
        /** The client is never closed, and one lease is still being renewed when main ends. */
        public static void main(String[] arguments) throws Exception {
            String mode = arguments[0];
            Onced onced = ClientFixture.withLongTimeouts(new Onced.Builder(Map.of()))
                    .endpoints(arguments[1])
                    .build();
            onced.onceAsync(
                    ClientFixture.randomCall().lease(Duration.ofSeconds(1)),
                    Void.class,
                    attempt -> new CompletableFuture<>());

            AtomicIntegerArray runs = new AtomicIntegerArray(CALLS);
            CompletableFuture<Void> go = new CompletableFuture<>();
            List<CompletableFuture<Integer>> results = new ArrayList<>();
            for (int i = 0; i < CALLS; i++) {
                int n = i;
                Call call = Call.key("burst", mode, n);
                results.add(
                        mode.equals("futures")
                                ? go.thenCompose(none -> onced.onceAsync(
                                        call,
                                        Integer.class,
                                        a -> CompletableFuture.completedFuture(runs.incrementAndGet(n))))
                                : CompletableFuture.supplyAsync(
                                        () -> {
                                            go.join();
                                            return onced.once(call, Integer.class, attempt -> runs.incrementAndGet(n));
                                        },
                                        task -> new Thread(null, task, "caller", 256 << 10).start()));
            }

            go.complete(null);
            results.forEach(result -> assertEquals(1, result.join()));

            IntStream.range(0, CALLS)
                    .mapToObj(n -> onced.onceAsync(
                            Call.key("burst", mode, n),
                            Integer.class,
                            a -> CompletableFuture.completedFuture(runs.incrementAndGet(n))))
                    .toList()
                    .forEach(replay -> assertEquals(1, replay.join()));
            IntStream.range(0, CALLS).forEach(n -> assertEquals(1, runs.get(n)));
        }
    }
}
