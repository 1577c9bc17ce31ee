package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.KeyRecord;
import io.github.onced.NotStarted;
import io.github.onced.Onced;
import io.github.onced.spring.kafka.OncedErrorHandling;
import io.github.onced.test.DevCluster;
import io.micrometer.core.instrument.MeterRegistry;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.context.properties.bind.DataObjectPropertyName;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A whole web application on Tomcat: its responses, metrics, health and properties. */
@Timeout(300)
class WebTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static final HttpClient http = HttpClient.newHttpClient();
    static final ObjectMapper json = new ObjectMapper();
    static ConfigurableApplicationContext app;

    final String key = UUID.randomUUID().toString();

    static class Payments {
        @Once(key = "#key", keepSentKey = true)
        public String charge(String key, String how) throws IOException {
            return switch (how) {
                case "timeout" -> throw new IOException("bank.internal timed out");
                case "declined" -> throw new Failed("declined");
                case "down" -> throw new NotStarted("bank.internal is down");
                case "secret" -> "sk_test_" + "a".repeat(24);
                default -> UUID.randomUUID().toString();
            };
        }
    }

    @RestController
    static class Api {
        @Autowired
        Payments payments;

        @GetMapping("/charge")
        String charge(String key, String how) throws IOException {
            return payments.charge(key, how);
        }
    }

    @RestController
    static class OwnHandler {
        @Autowired
        Payments payments;

        @GetMapping("/own")
        String charge(String key) throws IOException {
            return payments.charge(key, "declined");
        }

        @ExceptionHandler
        ResponseEntity<String> failed(Failed failed) {
            return ResponseEntity.status(402).body(failed.code());
        }
    }

    @EnableAutoConfiguration
    @Import({Payments.class, Api.class, OwnHandler.class})
    static class Setup {}

    static ConfigurableApplicationContext startApp(DevCluster nodes, String... more) {
        List<String> arguments = new ArrayList<>(List.of(
                "--spring.main.web-application-type=servlet",
                "--server.address=127.0.0.1",
                "--server.port=0",
                "--server.shutdown=immediate",
                "--logging.level.root=off",
                "--spring.main.banner-mode=off",
                "--management.endpoint.health.show-details=always",
                "--management.health.diskspace.enabled=false",
                "--spring.autoconfigure.exclude="
                        + "org.springframework.boot.autoconfigure.security.servlet.SecurityAutoConfiguration,"
                        + "org.springframework.boot.actuate.autoconfigure.security.servlet.ManagementWebSecurityAutoConfiguration,"
                        + "org.springframework.boot.autoconfigure.jdbc.DataSourceAutoConfiguration,"
                        + "org.springframework.boot.jdbc.autoconfigure.DataSourceAutoConfiguration",
                "--onced.endpoints=" + String.join(",", nodes.endpoints())));
        arguments.addAll(List.of(more));
        return SpringApplication.run(Setup.class, arguments.toArray(String[]::new));
    }

    @BeforeAll
    static void start() {
        app = startApp(cluster);
    }

    @AfterAll
    static void stop() {
        app.close();
    }

    static HttpResponse<String> get(ConfigurableApplicationContext from, String path, String... headers)
            throws Exception {
        String port = from.getEnvironment().getProperty("local.server.port");
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + port + path));
        if (headers.length > 0) {
            request.headers(headers);
        }
        return http.send(request.build(), HttpResponse.BodyHandlers.ofString());
    }

    HttpResponse<String> charge(String how, String... headers) throws Exception {
        return get(app, "/charge?key=" + key + "&how=" + how, headers);
    }

    static JsonNode assertProblem(HttpResponse<String> response, int status, String code, boolean retryable)
            throws Exception {
        assertThat(response.statusCode()).as(response.body()).isEqualTo(status);
        assertThat(response.headers().firstValue("Content-Type")).hasValue("application/problem+json");
        assertThat(response.headers().firstValue("Retry-After").isPresent()).isEqualTo(retryable);
        assertThat(response.headers().firstValue("Stripe-Should-Retry")).hasValue("" + retryable);
        assertThat(response.body()).doesNotContain("internal", "127.0.0.1");
        JsonNode body = json.readTree(response.body());
        assertThat(body.get("status").asInt()).isEqualTo(status);
        assertThat(body.get("code").asText())
                .isEqualTo(code)
                .isEqualTo(body.at("/error/code").asText());
        assertThat(body.get("retryable").asBoolean()).isEqualTo(retryable);
        return body;
    }

    @ParameterizedTest
    @CsvSource({
        "timeout, 502, idempotency_uncertain, false",
        "declined, 422, declined, false",
        "down, 502, upstream_unreachable, true"
    })
    void errorsOfTheMethodBecomeProblemResponses(String how, int status, String code, boolean retryable)
            throws Exception {
        JsonNode body = assertProblem(charge(how, "X-Correlation-ID", "c-\"1"), status, code, retryable);
        assertThat(body.get("correlationId").asText()).isEqualTo("c-\"1");
    }

    @Test
    void aResultThatCannotBeReplayedSaysThatTheRequestHasTakenEffect() throws Exception {
        assertThat(charge("secret").body()).startsWith("sk_test_");
        JsonNode body = assertProblem(charge("secret"), 409, "idempotency_duplicate", false);
        assertThat(body.get("verdict").asText()).isEqualTo("committed");
        assertThat(body.get("detail").asText())
                .contains("the request has taken effect: do not repeat it with a new key");
    }

    @Test
    void refusalsBecomeProblemResponses() throws Exception {
        CompletableFuture<Void> claimed = new CompletableFuture<>();
        CompletableFuture<String> work = new CompletableFuture<>();
        Call call =
                Call.key(key).operation(Payments.class.getName() + ".charge").request(List.of(key, "ok"));
        var holder = cluster.client().onceAsync(call, String.class, attempt -> {
            claimed.complete(null);
            return work;
        });
        claimed.join();
        assertProblem(charge("ok"), 409, "idempotency_in_flight", true);
        assertProblem(charge("other"), 422, "idempotency_key_conflict", false);
        assertThat(charge("other", "Onced-Guard", "a.b").statusCode()).isEqualTo(500);
        work.complete("paid");
        holder.join();
        assertThat(charge("ok").body()).isEqualTo("paid");
    }

    @ParameterizedTest
    @CsvSource({"x-1, r-1, x-1", "'', r-1, r-1", "LONG, r-1, r-1", "KEY, r-1, r-1", "'', KEY, ''", "'', '', ''"})
    void anUncertainRecordNamesItsRequest(String correlation, String request, String expected) throws Exception {
        String sent = "ada@" + key;
        HttpResponse<String> response = get(
                app,
                "/charge?how=timeout&key=" + sent,
                "X-Correlation-ID",
                correlation.replace("KEY", sent).replace("LONG", "x".repeat(129)),
                "X-Request-Id",
                request.replace("KEY", sent));
        String id = assertProblem(response, 502, "idempotency_uncertain", false)
                .get("correlationId")
                .asText();
        assertThat(id).matches(expected.isEmpty() ? "[0-9a-f-]{36}" : expected);
        KeyRecord record = cluster.client().get(Call.key(sent).storedKey()).orElseThrow();
        assertThat(record.correlationId()).hasValue(id);
        assertThat(record.sentKey()).hasValue(sent);
    }

    @Test
    void theApplicationsHandlersComeFirst() throws Exception {
        assertThat(get(app, "/own?key=" + key).statusCode()).isEqualTo(402);
    }

    @Test
    void statusesAndTitlesAreThoseOfTheGateway() throws IOException {
        String table = Files.readString(Path.of("../../../internal/errcode/table.go"));
        String reference = Files.readString(Path.of("../../../docs/reference/errors.md"));
        String ofGateway = reference.substring(reference.indexOf("## Responses of a gateway"));
        HttpProblem.BY_CODE.forEach((code, row) -> {
            assertThat(ofGateway).contains("(#" + code + ") | " + row.status() + " |");
            assertThat(table).contains("GuardResponse{" + row.status() + ", \"" + row.title() + "\"}");
        });
    }

    double callCountMetric(String outcome) {
        return app.getBean(MeterRegistry.class)
                .get("onced.calls")
                .tag("outcome", outcome)
                .functionCounter()
                .count();
    }

    @Test
    void callsAreCounted() throws Exception {
        List<String> outcomes = List.of("executed", "replayed", "conflict");
        List<Double> before = outcomes.stream().map(this::callCountMetric).toList();
        for (String how : List.of("ok", "ok", "ok", "other")) {
            charge(how);
        }
        assertThat(outcomes.stream().map(this::callCountMetric))
                .containsExactly(before.get(0) + 1, before.get(1) + 2, before.get(2) + 1);
        assertThat(app.getBean(MeterRegistry.class)
                        .get("onced.unrecorded")
                        .gauge()
                        .value())
                .isZero();
    }

    /** Returns the application's status, once onced's is as given. */
    static String overallHealthWhenOncedIs(ConfigurableApplicationContext of, String status) throws Exception {
        while (true) {
            JsonNode health = json.readTree(get(of, "/actuator/health").body());
            if (health.at("/components/onced/status").asText().equals(status)) {
                return health.get("status").asText();
            }
            assertThat(health.at("/components/onced").isObject()).isTrue();
        }
    }

    @ParameterizedTest
    @CsvSource({"false, UNKNOWN, UP", "true, DOWN, DOWN"})
    void anOutageChangesTheOverallHealthOnlyIfAsked(boolean required, String own, String overall) throws Exception {
        DevCluster brief = DevCluster.start();
        try (var other = startApp(brief, "--onced.health-required=" + required, "--onced.budget=1s")) {
            assertThat(overallHealthWhenOncedIs(other, "UP")).isEqualTo("UP");
            brief.close();
            assertThat(overallHealthWhenOncedIs(other, own)).isEqualTo(overall);
            assertProblem(get(other, "/charge?how=ok&key=" + key), 503, "idempotency_unavailable", true);
        } finally {
            brief.close();
        }
    }

    @Test
    void anInMemoryApplicationNeedsNoCluster() throws IOException {
        try (var memory = TestApps.builder(cluster, Payments.class)
                .properties("onced.in-memory=true")
                .run()) {
            Payments payments = memory.getBean(Payments.class);
            assertThat(payments.charge(key, "ok")).isEqualTo(payments.charge(key, "ok"));
            assertThat(memory.getBean(Onced.class).get(key)).isPresent();
            assertThat(TestApps.keyStatus(cluster, key)).isEqualTo("none");
        }
    }

    static Stream<String> propertiesOf(Class<?> settings, String prefix) {
        return Stream.of(settings.getRecordComponents())
                .map(component -> prefix + DataObjectPropertyName.toDashedForm(component.getName()));
    }

    @Test
    void eachPropertyHasMetadata() throws Exception {
        List<String> described = json.readTree(
                        Files.readString(Path.of("src/main/resources/META-INF/spring-configuration-metadata.json")))
                .findValuesAsText("name");
        Stream<String> known = Stream.concat(
                propertiesOf(OncedProperties.class, "onced."), propertiesOf(OncedErrorHandling.class, "onced.kafka."));
        assertThat(described)
                .filteredOn(name -> name.startsWith("onced."))
                .containsExactlyInAnyOrderElementsOf(
                        known.filter(name -> !name.equals("onced.kafka")).toList());
    }
}
