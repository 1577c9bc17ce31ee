package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Pattern;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Plays clients/vectors/vectors.json, as docs/code/write-a-client.md describes. */
class VectorsTest {
    static final ObjectMapper JSON = new ObjectMapper();
    static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void passesAllSharedVectors(boolean async) throws Exception {
        String program = System.getenv("ONCED_VECTORS");
        Process player = (program == null
                        ? new ProcessBuilder("go", "run", "../../vectors")
                        : new ProcessBuilder(program))
                .start();
        try {
            String url = player.inputReader().readLine();
            JsonNode cases = fetchJson(url + "/cases", null);
            assertTrue(cases.size() > 80, "cases: " + cases.size());
            List<String> wrong = new ArrayList<>();
            for (JsonNode c : cases) {
                List<String> endpoints = new ArrayList<>();
                c.get("endpoints").forEach(node -> endpoints.add(node.asText()));
                try (Onced onced = new Onced.Builder(Map.of())
                        .endpoints(endpoints)
                        .token(c.path("token").asText())
                        .build()) {
                    fetchJson(c.get("result").asText(), runCase(onced, c, async))
                            .forEach(fault -> wrong.add(c.get("name") + ": " + fault));
                }
            }
            fetchJson(url + "/verdict", null).forEach(fault -> wrong.add(fault.asText()));
            assertEquals(List.of(), wrong);
        } finally {
            player.descendants().forEach(ProcessHandle::destroyForcibly);
            player.destroyForcibly();
        }
    }

    static JsonNode runCase(Onced onced, JsonNode c, boolean async) throws Exception {
        Call call = Call.key(c.get("key").asText())
                .operation(c.get("operation").asText())
                .request(parseRequest(c.get("request").asText()))
                .waitFor(Duration.parse("PT" + c.path("wait").asText("0s")));

        Work<Object> work = attempt -> {
            JsonNode does = fetchJson(c.get("run").asText(), null);
            return switch (does.path("raises").asText()) {
                case "" ->
                    JSON.treeToValue(
                            does.path("returns").isMissingNode() ? JSON.nullNode() : does.get("returns"), Object.class);
                case "NotStarted" -> throw new NotStarted();
                case "Failed" -> throw new Failed(does.get("code").asText(), does.get("response"));
                default -> throw new IllegalStateException("broke");
            };
        };

        ObjectNode result = JSON.createObjectNode();
        try {
            return result.putPOJO(
                    "value",
                    async
                            ? onced.onceAsync(call, Object.class, a -> CompletableFuture.completedFuture(work.run(a)))
                                    .join()
                            : onced.once(call, Object.class, work));
        } catch (RuntimeException e) {
            if (EventLoop.unwrapFutureError(e) instanceof Failed failed) {
                return result.put("failed", failed.code()).putPOJO("response", failed.response(Object.class));
            }
            return result.put(
                    "error",
                    e instanceof IllegalArgumentException
                            ? "invalid_request"
                            : ((OncedException) EventLoop.unwrapFutureError(e)).code());
        }
    }

    /** Jackson refuses a name with half of a surrogate pair if that is escaped, and the client is to refuse it. */
    static Object parseRequest(String json) throws Exception {
        String unescaped = Pattern.compile("(?i)\\\\(?:u(d[89a-f]..)|.)")
                .matcher(json)
                .replaceAll(escape ->
                        escape.group(1) == null ? "$0" : Character.toString(Integer.parseInt(escape.group(1), 16)));
        return JSON.readValue(unescaped, Object.class);
    }

    static JsonNode fetchJson(String url, JsonNode body) throws Exception {
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(url));
        if (body != null) {
            request.POST(HttpRequest.BodyPublishers.ofString(body.toString()));
        }
        return JSON.readTree(
                HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString()).body());
    }
}
