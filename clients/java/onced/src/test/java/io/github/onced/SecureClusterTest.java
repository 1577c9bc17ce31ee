package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Three real processes with TLS and API tokens. */
@Timeout(600)
class SecureClusterTest {
    @TempDir
    static Path dir;

    static final Map<String, Process> nodes = new HashMap<>();
    static final Map<String, String> environment = new HashMap<>();

    static ProcessBuilder oncedCommand(String... arguments) {
        List<String> words = new ArrayList<>(List.of(System.getenv().getOrDefault("ONCED_BIN", "onced")));
        words.addAll(List.of(arguments));
        ProcessBuilder command =
                new ProcessBuilder(words).directory(dir.toFile()).redirectErrorStream(true);
        command.environment().keySet().removeIf(name -> name.startsWith("ONCED_"));
        return command;
    }

    static String runOnced(String... arguments) throws Exception {
        ProcessBuilder command = oncedCommand(arguments);
        command.environment().putAll(environment);
        Process process = command.start();
        String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, process.waitFor(), output);
        return output.strip();
    }

    @BeforeAll
    static void start() throws Exception {
        List<ServerSocket> free = new ArrayList<>();
        List<String> init =
                new ArrayList<>(List.of("init", "--dir", dir.resolve("cluster").toString()));
        List<String> endpoints = new ArrayList<>();
        for (int n = 1; n <= 3; n++) {
            ServerSocket http = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
            ServerSocket peer = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
            free.addAll(List.of(http, peer));
            init.add("n" + n + "=127.0.0.1:" + http.getLocalPort() + ":" + peer.getLocalPort());
            endpoints.add("https://127.0.0.1:" + http.getLocalPort());
        }

        runOnced(init.toArray(String[]::new));
        dir = dir.resolve("cluster");
        for (ServerSocket socket : free) {
            socket.close();
        }

        for (String id : List.of("n1", "n2", "n3")) {
            nodes.put(
                    id,
                    oncedCommand("server", "--config", id + "/onced.toml", "--bootstrap", "auto")
                            .redirectOutput(dir.resolve(id + ".log").toFile())
                            .start());
        }

        environment.put("ONCED_ENDPOINTS", String.join(", ", endpoints));
        environment.put("ONCED_CA_FILE", dir.resolve("admin/ca.crt").toString());
        environment.put(
                "ONCED_TOKEN",
                Files.readString(dir.resolve("admin/env.sh")).replaceAll("(?s).*ONCED_TOKEN='?([^'\n]+).*", "$1"));

        try (Onced onced = builderWithEnvironment(Map.of()).build()) {
            ClientFixture.waitUntil("the first token is known", () -> {
                try {
                    return callSucceeds(onced);
                } catch (Refused e) {
                    return false;
                }
            });
        }
    }

    @AfterAll
    static void stop() {
        nodes.values().forEach(node -> node.destroyForcibly().onExit().join());
    }

    static Onced.Builder builderWithEnvironment(Map<String, String> changes) {
        Map<String, String> variables = new HashMap<>(environment);
        variables.putAll(changes);
        return ClientFixture.withLongTimeouts(new Onced.Builder(variables));
    }

    static boolean callSucceeds(Onced onced) {
        return onced.once(ClientFixture.randomCall(), Boolean.class, attempt -> true);
    }

    @ParameterizedTest
    @ValueSource(strings = {"UTF-8", "UTF-16LE", "UTF-16BE"})
    void credentialFilesAreReadInCommonEncodings(String charset) throws Exception {
        Path token = Files.write(
                dir.resolve("token"), ("\uFEFF" + environment.get("ONCED_TOKEN") + " \r\n\r\n").getBytes(charset));
        String pem = Files.readString(dir.resolve("admin/ca.crt")).replace("\n", " \r\n");
        Path ca = Files.write(dir.resolve("saved.crt"), ("\uFEFF" + pem).getBytes(charset));
        try (Onced onced = builderWithEnvironment(
                        Map.of("ONCED_TOKEN", " ", "ONCED_TOKEN_FILE", token + "\r", "ONCED_CA_FILE", ca.toString()))
                .build()) {
            assertTrue(callSucceeds(onced));
        }
    }

    @Test
    void aTokenFileIsReadAgainWhenItsTokenIsRefused() throws Exception {
        Path file = Files.writeString(dir.resolve("rotated"), "onced_unknown");
        try (Onced onced = builderWithEnvironment(Map.of()).tokenFile(file).build()) {
            assertEquals(
                    "unauthorized",
                    assertThrows(Refused.class, () -> callSucceeds(onced)).code());
            Files.writeString(file, environment.get("ONCED_TOKEN"));
            assertTrue(callSucceeds(onced));
        }
    }

    @Test
    void aCertificateTakesThePlaceOfAToken() {
        try (Onced onced = builderWithEnvironment(Map.of(
                        "ONCED_TOKEN",
                        "",
                        "ONCED_CLIENT_CERT",
                        dir.resolve("n1/tls/node.crt").toString()))
                .build()) {
            assertTrue(callSucceeds(onced));
        }
    }

    @Test
    void aNodeOfAnUnknownAuthorityIsNotTrusted() {
        try (Onced onced = builderWithEnvironment(Map.of("ONCED_CA_FILE", ""))
                .budget(Duration.ofSeconds(2))
                .build()) {
            assertThrows(Unavailable.class, () -> callSucceeds(onced));
        }
    }

    @Test
    void plainHttpAtANodeWithTlsNamesTheCause() {
        String plain = environment.get("ONCED_ENDPOINTS").replace("https:", "http:");
        try (Onced onced = builderWithEnvironment(
                        Map.of("ONCED_ENDPOINTS", plain, "ONCED_CA_FILE", "", "ONCED_TOKEN", ""))
                .build()) {
            String message =
                    assertThrows(Unavailable.class, () -> callSucceeds(onced)).getMessage();
            assertTrue(message.contains("use https://"), message);
        }
    }

    @Test
    void badSettingsNameTheirCause() throws Exception {
        Path empty = Files.writeString(dir.resolve("empty"), "\n");
        Map<String, Executable> cases = Map.of(
                "use https",
                        () -> builderWithEnvironment(Map.of("ONCED_ENDPOINTS", "onced.invalid:4747"))
                                .build(),
                "no base URL", () -> builderWithEnvironment(Map.of()).endpoints("ftp://127.0.0.1"),
                "endpoints is empty",
                        () -> new Onced.Builder(Map.of()).endpoints(List.of()).build(),
                "ONCED_TOKEN has no API token",
                        () -> builderWithEnvironment(Map.of("ONCED_TOKEN", "a\r\nX: b"))
                                .build(),
                "empty has no API token",
                        () -> builderWithEnvironment(Map.of()).tokenFile(empty).build(),
                "empty has no certificate",
                        () -> builderWithEnvironment(Map.of()).caFile(empty).build(),
                "absent cannot be read",
                        () -> builderWithEnvironment(Map.of())
                                .caFile(dir.resolve("absent"))
                                .build(),
                "no private key",
                        () -> builderWithEnvironment(Map.of())
                                .clientCertificate(dir.resolve("admin/ca.crt"))
                                .build(),
                "not a lineage",
                        () -> builderWithEnvironment(Map.of("ONCED_LINEAGE", "a b"))
                                .build(),
                "a namespace has", () -> builderWithEnvironment(Map.of()).namespace("../shop"));

        cases.forEach((cause, build) -> {
            String message =
                    assertThrows(IllegalArgumentException.class, build, cause).getMessage();
            assertTrue(message.contains(cause), message);
        });
    }

    static void sendSignal(String signal, List<Process> processes) throws Exception {
        for (Process process : processes) {
            assertEquals(
                    0,
                    new ProcessBuilder("sh", "-c", "kill -" + signal + " " + process.pid())
                            .start()
                            .waitFor());
        }
    }

    @Test
    void withoutAQuorumReplaysGoOnAndNoUnusedClaimIsLeft() throws Exception {
        Call done = ClientFixture.randomCall();
        List<Call> calls = Stream.generate(ClientFixture::randomCall).limit(200).toList();
        try (Onced patient = builderWithEnvironment(Map.of()).build();
                Onced onced = builderWithEnvironment(Map.of())
                        .budget(Duration.ofSeconds(3))
                        .settleTimeout(Duration.ofSeconds(1))
                        .build()) {
            patient.once(done, Integer.class, attempt -> 7);

            String leader = runOnced("leader", "show");
            String endpoint = environment.get("ONCED_ENDPOINTS").split(", ")[Integer.parseInt(leader.substring(1)) - 1];
            List<Process> followers = nodes.values().stream()
                    .filter(node -> node != nodes.get(leader) && node.isAlive())
                    .toList();
            try (Onced near = builderWithEnvironment(Map.of("ONCED_ENDPOINTS", endpoint))
                    .discovery(false)
                    .build()) {
                assertTrue(callSucceeds(near));
                ClientFixture.waitUntil(
                        "connected",
                        () -> SlowNodeTest.startCall(onced, done)
                                .handle((value, error) -> error == null)
                                .join());

                sendSignal("STOP", followers);
                try {
                    List<CompletableFuture<Integer>> refused = calls.stream()
                            .map(call -> SlowNodeTest.startCall(onced, call))
                            .toList();
                    List<CompletableFuture<Integer>> queued = SlowNodeTest.startCalls(near, 200);
                    assertEquals(7, near.once(done, Integer.class, attempt -> 8));
                    SlowNodeTest.assertAllUnavailable(refused);
                    assertTrue(onced.cluster.abandonQueue.size() > 0);
                    sendSignal("CONT", followers);
                    queued.forEach(call -> assertEquals(1, call.join()));
                } finally {
                    sendSignal("CONT", followers);
                }
            }

            ClientFixture.waitUntil("given back", () -> onced.cluster.abandonQueue.size() == 0);
            calls.forEach(call ->
                    assertTrue(ClientFixture.keyStatus(patient, call).matches("none|released"), call.toString()));
        }
    }

    @Test
    void everyKeyRunsOnceWhileTheOnlyGivenNodeLeadsAndIsKilled() throws Exception {
        String leader = runOnced("leader", "show");
        String endpoint = environment.get("ONCED_ENDPOINTS").split(", ")[Integer.parseInt(leader.substring(1)) - 1];
        AtomicIntegerArray runs = new AtomicIntegerArray(600);
        AtomicInteger total = new AtomicInteger();
        ExecutorService callers = Executors.newFixedThreadPool(32);
        try (Onced onced =
                builderWithEnvironment(Map.of("ONCED_ENDPOINTS", endpoint)).build()) {
            List<Future<Integer>> results = IntStream.range(0, 2 * runs.length())
                    .mapToObj(i -> callers.submit(() -> onced.once(
                            Call.key("leader-kill", i / 2).waitFor(ClientFixture.LONG_TIMEOUT),
                            Integer.class,
                            attempt -> {
                                if (total.incrementAndGet() == 200) {
                                    nodes.get(leader).destroyForcibly().waitFor();
                                }
                                return runs.incrementAndGet(i / 2);
                            })))
                    .toList();
            for (Future<Integer> result : results) {
                assertEquals(1, result.get());
            }
            assertEquals(runs.length(), total.get());
            assertFalse(nodes.get(leader).isAlive());
        } finally {
            callers.shutdownNow();
        }
    }
}
