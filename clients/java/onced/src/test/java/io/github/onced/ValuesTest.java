package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Timestamp;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Calendar;
import java.util.Date;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.Random;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

/** What goes into a key and a digest, and what comes out of a replay. */
@Timeout(300)
class ValuesTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    final ClientFixture fixture = new ClientFixture(ClientFixture.withLongTimeouts(cluster.builder()));

    @AfterEach
    void close() {
        fixture.close();
    }

    record Line(BigDecimal amount, Optional<String> note) {}

    record Receipt(
            UUID id,
            Instant at,
            ZonedDateTime zoned,
            OffsetDateTime offset,
            Duration took,
            List<Line> lines,
            Map<Integer, LocalDate> due,
            Set<TimeUnit> units,
            BigInteger large,
            double zero) {}

    static final Receipt RECEIPT = new Receipt(
            UUID.randomUUID(),
            Instant.parse("2026-01-02T03:04:05.123456789Z"),
            ZonedDateTime.parse("2026-10-25T02:30+01:00[Europe/Berlin]"),
            OffsetDateTime.parse("2026-01-02T03:04+05:30"),
            Duration.ofNanos(1),
            Stream.of("10.50", "0.00", "1E+3", "1E-30", "12345678901234567890.123456789012345678900", "100")
                    .map(amount -> new Line(new BigDecimal(amount), Optional.of("é😀\n")))
                    .toList(),
            Map.of(7, LocalDate.of(2026, 1, 2)),
            Set.of(TimeUnit.DAYS, TimeUnit.HOURS),
            BigInteger.TEN.pow(30),
            -0.0);

    static <T> T runAndReplay(Onced onced, ResultType<T> type, T value) {
        Call call = ClientFixture.randomCall();
        assertSame(value, onced.once(call, type, attempt -> value));
        return onced.once(call, type, attempt -> {
            throw new AssertionError("it ran twice");
        });
    }

    static String digest(Object request) {
        return Digest.hashRequestOrRefuse(Call.key("any-key-1").request(request).identity, JacksonCodec.STANDARD);
    }

    @Test
    void standardTypesReplayEqualWithoutAWarning() {
        assertEquals(
                List.of(RECEIPT), runAndReplay(fixture.onced, new ResultType<List<Receipt>>() {}, List.of(RECEIPT)));
        assertEquals(
                new BigDecimal("10.50"),
                runAndReplay(fixture.onced, ResultType.of(Object.class), new BigDecimal("10.50")));
        assertEquals(7L, runAndReplay(fixture.onced, ResultType.of(Long.class), 7L));
        assertNull(runAndReplay(fixture.onced, ResultType.of(Void.class), null));
        assertArrayEquals(
                new byte[] {-1, 0}, runAndReplay(fixture.onced, ResultType.of(byte[].class), new byte[] {-1, 0}));
        Map<String, Object> tagLike = Map.of("$onced", "set", "value", List.of(1));
        assertEquals(tagLike, runAndReplay(fixture.onced, ResultType.of(Object.class), tagLike));
        assertEquals(7, runAndReplay(fixture.onced, ResultType.of(Bean.class), new Bean()).count);
        assertEquals(List.of(), fixture.logged);
    }

    static class Bean {
        public int count = 7;
    }

    static class OneWay {
        public final int shown;

        OneWay(int a, int b) {
            shown = a + b;
        }
    }

    record Secret(String password) {}

    record Pages(Iterator<Integer> rest) {}

    @Test
    void theFirstCallWarnsOfWhatAReplayWillLack() {
        Map<Object, String> cases = Map.of(
                new OneWay(1, 2),
                "cannot be read back",
                new Object(),
                "cannot be written as JSON",
                "half \ud800",
                "surrogate",
                new StringBuilder("x".repeat(300_000)),
                "too large",
                new Secret("hunter2"),
                "[REDACTED]");

        cases.forEach((value, warning) -> {
            ResultType<Object> type = ResultType.ofType(value.getClass());
            Call call = ClientFixture.randomCall();
            assertSame(value, fixture.onced.once(call, type, attempt -> value));
            assertTrue(fixture.hasLogged(warning), warning + " in " + fixture.logged);
            assertEquals("committed", ClientFixture.keyStatus(fixture.onced, call));
            assertThrows(NotReplayable.class, () -> fixture.onced.once(call, type, attempt -> value));
        });

        fixture.onced.once(ClientFixture.randomCall(), Object.class, attempt -> RECEIPT);
        assertTrue(fixture.hasLogged("java.lang.Object will be different"));
        assertTrue(fixture.onced
                .once(
                        ClientFixture.randomCall(),
                        Pages.class,
                        attempt -> new Pages(List.of(1).iterator()))
                .rest()
                .hasNext());
    }

    record Intent(String id, String clientSecret) {}

    record Game(int seed, int score) {}

    @Test
    void aRedactedResultIsAnErrorThatHasTheRest() {
        Call call = ClientFixture.randomCall();
        Intent intent = new Intent("pi_1", "pi_1_secret_2");
        assertSame(intent, fixture.onced.once(call, Intent.class, attempt -> intent));
        for (Executable retry : List.<Executable>of(
                () -> fixture.onced.once(call, Intent.class, attempt -> null),
                () -> fixture.onced.once(call, new ResultType<CompletableFuture<Intent>>() {}, attempt -> null),
                () -> {
                    throw fixture.onced
                            .onceAsync(call, Intent.class, attempt -> null)
                            .handle((value, error) -> error)
                            .join();
                })) {
            NotReplayable error = assertThrows(NotReplayable.class, retry);
            assertEquals(new Intent("pi_1", "[REDACTED]"), error.stored());
            assertEquals(List.of("/clientSecret"), error.redacted());
        }
        assertNull(fixture.onced.once(call, Void.class, attempt -> null));

        NotReplayable ofNumber = assertThrows(
                NotReplayable.class, () -> runAndReplay(fixture.onced, ResultType.of(Game.class), new Game(4, 7)));
        assertEquals(Map.of("seed", "[REDACTED]", "score", 7), ofNumber.stored());
        assertEquals("[REDACTED]", runAndReplay(fixture.onced, ResultType.of(String.class), "[REDACTED]"));
    }

    @Test
    void aRedactedFailureStaysAFailure() {
        Call call = ClientFixture.randomCall();
        for (int i = 0; i < 2; i++) {
            Failed failed = assertThrows(
                    Failed.class,
                    () -> fixture.onced.once(call, Intent.class, attempt -> {
                        throw new Failed("declined", new Secret("hunter2"));
                    }));
            assertEquals(i == 1, failed.replayed());
        }
    }

    record Order(String orderId, BigDecimal amount, Instant at) {}

    @Test
    void theApplicationsMapperWritesResultsAndChangesNoDigest() {
        ObjectMapper two = new ObjectMapper()
                .findAndRegisterModules()
                .setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE);
        var three = tools.jackson.databind.json.JsonMapper.builder()
                .propertyNamingStrategy(tools.jackson.databind.PropertyNamingStrategies.SNAKE_CASE)
                .enable(tools.jackson.databind.SerializationFeature.INDENT_OUTPUT)
                .build();
        Order order = new Order("7", new BigDecimal("10.50"), RECEIPT.at());
        for (Codec codec : List.of(
                Codec.jackson(two),
                Codec.of(
                        three::writeValueAsString, (json, type) -> three.readValue(json, three.constructType(type))))) {
            try (Onced onced = ClientFixture.withLongTimeouts(cluster.builder())
                    .codec(codec)
                    .build()) {
                Call call = ClientFixture.randomCall().request(order);
                onced.once(call, Order.class, attempt -> order);
                assertEquals(order, onced.once(call, Order.class, attempt -> null));
                assertEquals(
                        "7",
                        fixture.onced.once(call, Map.class, attempt -> null).get("order_id"));
            }
        }
        assertEquals(digest(Map.of("a", List.of(1))), digest(three.readTree("{\"a\":[1]}")));
    }

    @Test
    void theTagsOfOtherLanguagesAreRead() throws Exception {
        Map<String, Object> cases = Map.of(
                "{'$onced':'decimal','value':'10.50'}",
                new BigDecimal("10.50"),
                "{'$onced':'bigint','value':'-9007199254740993'}",
                -9007199254740993L,
                "{'$onced':'datetime','value':'2026-10-25T02:30:00+01:00','zone':'Europe/Berlin'}",
                Instant.parse("2026-10-25T01:30:00Z"),
                "{'$onced':'duration','value':'-1.500000'}",
                Duration.ofMillis(-1500),
                "{'$onced':'set','value':[1,2]}",
                new HashSet<>(List.of(1, 2)),
                "{'$onced':'map','value':[[7,'a'],{'b':'c'}]}",
                new HashMap<>(Map.of("7", "a", "b", "c")));
        cases.forEach((json, value) ->
                assertEquals(value, fixture.onced.results.decode("key", json.replace('\'', '"'), value.getClass())));
        for (JsonNode data : loadValueVectors().get("data")) {
            assertEquals(data, TypeTags.replaceTagsWithPlainJson(data));
        }
    }

    static JsonNode loadValueVectors() throws IOException {
        return Json.read(Files.readString(Path.of("../../vectors/values.json")));
    }

    static class Hidden {
        private final int amount;

        Hidden(int amount) {
            this.amount = amount;
        }
    }

    record Roles(Set<Object> all) {}

    @Test
    void requestsAreComparedByContent() throws Exception {
        JsonNode requests = loadValueVectors().get("requests");
        assertEquals(digest(requests.get(0).get("json")), digest(Set.of(9, 10, "a")));
        assertEquals(digest(requests.get(3).get("json")), digest(new byte[] {-1}));
        assertEquals(
                digest(new Roles(new LinkedHashSet<>(List.of("a", "b")))),
                digest(new Roles(new LinkedHashSet<>(List.of("b", "a")))));
        assertEquals(digest(10.5), digest(new BigDecimal("10.50")));
        assertEquals(digest(1000), digest(new BigDecimal("1E+3")));
        assertEquals(digest(0), digest(new BigDecimal("0.00")));
        assertEquals(digest(0.1), digest(0.1f));
        assertEquals("sha256-" + Digest.sha256Hex("5.684341886080802e-14".getBytes()), digest(0x1p-44));
        assertEquals(digest(Map.of("amount", 1)), digest(new Hidden(1)));
        assertNotEquals(digest(new BigDecimal("123456789012345.68")), digest(new BigDecimal("123456789012345.69")));
        assertNotEquals(digest(List.of(1, 2)), digest(List.of(2, 1)));
    }

    @Test
    void theNodeMakesTheSameDigest() throws Exception {
        Random random = new Random(1);
        List<Object> request = new ArrayList<>(List.of(2e23, Double.MIN_VALUE, Double.MAX_VALUE, Long.MIN_VALUE));
        for (int i = 0; i < 200; i++) {
            request.add(random.nextGaussian() * Math.pow(10, random.nextInt(-300, 300)));
            request.add(BigDecimal.valueOf(random.nextInt(), random.nextInt(0, 12)));
            int[] letters = random.ints(4, 0, i % 2 == 0 ? 0x80 : 0xd800).toArray();
            request.add(Map.of(new String(letters, 0, 4), i, "😀", true, "\ufb33", false));
        }
        String json = JacksonCodec.EXACT
                .writer()
                .with(com.fasterxml.jackson.core.StreamWriteFeature.USE_FAST_DOUBLE_WRITER)
                .writeValueAsString(request);
        String body = "{\"key\":\"" + ClientFixture.randomCall().storedKey() + "\",\"request\":"
                + json.replace("4.9E-324", "5e-324") + "}";
        String reply = fixture.sendBlocking(
                        cluster.endpoints().get(0) + "/v1/namespaces/default/reserve", Map.of(), body)
                .text();
        assertEquals(digest(request), Json.read(reply).at("/record/requestHash").asText(), reply);
    }

    @Test
    void aRequestWithoutContentIsRefusedBeforeTheClaim() {
        List<Object> circle = new ArrayList<>();
        circle.add(circle);
        Iterator<Integer> rest = List.of(1).iterator();
        for (Object request : List.of(
                new Object(), Double.NaN, "\ud800", circle, new Pages(rest), Stream.of(1), (Runnable) () -> {})) {
            assertThrows(
                    IllegalArgumentException.class,
                    () -> fixture.onced.once(ClientFixture.randomCall().request(request), Void.class, a -> null));
        }
        assertTrue(rest.hasNext());
        assertEquals(List.of(), fixture.sent);
    }

    @Test
    void aNumberThatJava17WroteDifferentlyIsNoKey() {
        // There they were 1.9999999999999998E23, -2.82879384806159008E17, 1.10000005E10 and 5.9604644775390625E-8.
        for (Object part : List.of(2e23, -2.82879384806159e17, 1.1e10f, 0x1p-24)) {
            assertThrows(IllegalArgumentException.class, () -> Call.key("charge", part), part.toString());
        }
        assertEquals(
                "charge:0.0:10.5:-0.1:9.007199254740991E15:1.6777215E7",
                Call.key("charge", 0.0, 10.5, -0.1f, 0x1p53 - 1, 0x1p24f - 1).storedKey());
    }

    @Test
    void keysAreThoseOfTheOtherClients() {
        assertEquals("charge:7001", Call.key("charge", 7001).storedKey());
        assertEquals(
                "sent:368b0956f2e695cc7722fd5ffb33d9e2bf243cbe521ccbbaf21dc1a08295b6a3",
                Call.key("mail", "änn@example.com").storedKey());
        assertEquals(
                Call.key("mail", "ann@dev.null").storedKey(),
                Call.key("mail:ann@dev.null").storedKey());
        for (Object part : new Object[] {
            null, "", " ", "null", "a\nb", new Object(), "id " + new Object(), new int[0], Optional.of(1), Set.of(1)
        }) {
            assertThrows(IllegalArgumentException.class, () -> Call.key("charge", part), String.valueOf(part));
        }
        for (Object zoned : List.of(new Date(0), new Timestamp(0), Calendar.getInstance())) {
            assertThrows(IllegalArgumentException.class, () -> Call.key("payout", zoned));
        }
        assertEquals(
                "payout:2026-01-31",
                Call.key("payout", java.sql.Date.valueOf("2026-01-31")).storedKey());
        for (String whole : List.of("charge:", "charge:null", "charge-null")) {
            assertThrows(IllegalArgumentException.class, () -> Call.key(whole));
        }
        for (Object id :
                new Object[] {null, Optional.empty(), Optional.of(new Object()), OptionalLong.empty(), new int[0]}) {
            assertThrows(IllegalArgumentException.class, () -> Call.key("charge:" + id + ":mail"));
            assertThrows(IllegalArgumentException.class, () -> Call.key("charge:" + id, "mail"));
        }
        for (String id : List.of(
                "Null",
                "annulled",
                "null-7",
                "Optional",
                "Optional[7]",
                "OptionalLong[7]",
                "NotOptional.empty",
                "Build@3fa9c21")) {
            assertEquals(
                    Call.key("charge", id, "mail").storedKey(),
                    Call.key("charge:" + id + ":mail").storedKey());
        }
        assertThrows(IllegalArgumentException.class, () -> fixture.onced.get("../../cluster"));
    }

    @Test
    void aRequestThatCannotBeWrittenIsRefusedWithTheFieldAndTheRemedy() {
        record Event(String id, Object source) {}
        Call call = Call.key("event", "unwritable").request(List.of(new Event("7", new Object())));
        String message = assertThrows(
                        IllegalArgumentException.class, () -> fixture.onced.once(call, String.class, attempt -> "ran"))
                .getMessage();
        assertTrue(message.contains("because of request[0].source: pass only") && message.contains("@Once"), message);
    }

    @Test
    void damagedJsonIsRefusedOrReadAsJacksonReadsIt() throws Exception {
        Random random = new Random(1);
        String whole = JacksonCodec.STANDARD.encode(RECEIPT.lines());
        String marks = "{}[]\",:\\e.-0 n";
        int read = 0;
        for (int i = 0; i < 5000; i++) {
            StringBuilder text = new StringBuilder(whole);
            text.setCharAt(random.nextInt(text.length()), marks.charAt(random.nextInt(marks.length())));
            text.setLength(i % 4 == 0 ? random.nextInt(text.length()) : text.length());
            String copy;
            try {
                copy = Json.read(text.toString()).toString();
            } catch (IOException e) {
                continue;
            }
            ObjectMapper plain = VectorsTest.JSON;
            assertEquals(plain.readTree(text.toString()), plain.readTree(copy));
            read++;
        }
        assertTrue(read > 100 && read < 4000, "read: " + read);
    }
}
