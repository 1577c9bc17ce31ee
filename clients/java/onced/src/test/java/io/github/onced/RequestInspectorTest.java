package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonAutoDetect;
import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonManagedReference;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonValue;
import com.fasterxml.jackson.annotation.ObjectIdGenerators;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.annotation.JsonNaming;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.ser.std.ToStringSerializer;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.RoundingMode;
import java.nio.charset.StandardCharsets;
import java.time.Clock;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** What a request has and its JSON lacks is compared or refused, and any other request keeps its digest. */
class RequestInspectorTest {
    static Call callWith(Object request) {
        return Call.key("any-key-1").request(request);
    }

    static String digest(Call call) {
        return Digest.hashRequestOrRefuse(call.identity, JacksonCodec.STANDARD);
    }

    static String digest(Object request) {
        return digest(callWith(request));
    }

    /** Returns the digest that 0.9.0 and the other languages give. */
    static String digestOfJson(Object request) {
        return Digest.hashCanonicalBytes(Digest.canonicalBytes(Digest.MAPPER.valueToTree(request)));
    }

    static class Mask extends JsonSerializer<Object> {
        @Override
        public void serialize(Object value, JsonGenerator out, SerializerProvider all) throws IOException {
            out.writeString("****");
        }
    }

    record Ignored(int cents, @JsonIgnore String iban) {}

    record WriteOnly(
            int cents,

            @JsonProperty(access = JsonProperty.Access.WRITE_ONLY)
            String iban) {}

    @JsonIgnoreProperties("iban")
    record Listed(int cents, String iban) {}

    @JsonIncludeProperties("cents")
    record Unlisted(int cents, String iban) {}

    record Account(String bank, String iban) {}

    record IgnoredInside(@JsonIgnoreProperties("iban") Account to) {}

    record Masked(
            int cents, @JsonSerialize(using = Mask.class) String iban) {}

    @JsonSerialize(using = Mask.class)
    record Secret(String iban) {}

    record Shortened(String iban) {
        @JsonValue
        String shown() {
            return iban.substring(0, 2);
        }
    }

    record Printed(String iban) {
        @Override
        public String toString() {
            return "an account";
        }
    }

    static class ByGetter {
        private final String iban;

        ByGetter(String iban) {
            this.iban = iban;
        }

        public String getIban() {
            return iban.substring(0, 2) + "****";
        }
    }

    @JsonAutoDetect(fieldVisibility = JsonAutoDetect.Visibility.PUBLIC_ONLY)
    static class Invisible {
        public int cents = 5;
        private final String iban;

        Invisible(String iban) {
            this.iban = iban;
        }
    }

    static class Payee {
        String name = "Ada";
    }

    static class BankPayee extends Payee {
        final String iban;

        BankPayee(String iban) {
            this.iban = iban;
        }
    }

    record AsBase(@JsonSerialize(as = Payee.class) Payee to) {}

    static class Transient {
        int cents = 5;
        transient String iban;

        Transient(String iban) {
            this.iban = iban;
        }
    }

    static class Cents extends ArrayList<Integer> {
        private static final long serialVersionUID = 1L;
        final String iban;

        Cents(String iban) {
            this.iban = iban;
        }
    }

    record MaskedList(List<String> iban) {
        @Override
        public List<String> iban() {
            return List.of("****");
        }
    }

    record Orphan(int cents, @JsonBackReference Account iban) {}

    record Envelope<T>(String id, T payload) {}

    /** Each makes a request whose digest lacks the account. */
    static Stream<Function<String, Object>> requestsWithUnhashedField() {
        return Stream.of(
                iban -> new Ignored(5, iban),
                iban -> new WriteOnly(5, iban),
                iban -> new Listed(5, iban),
                iban -> new Unlisted(5, iban),
                iban -> new IgnoredInside(new Account("x", iban)),
                iban -> new Masked(5, iban),
                Secret::new,
                Shortened::new,
                iban -> Map.of(new Printed(iban), 5),
                ByGetter::new,
                Invisible::new,
                Transient::new,
                Cents::new,
                iban -> new MaskedList(List.of(iban)),
                iban -> new Orphan(5, new Account("x", iban)),
                iban -> new AsBase(new BankPayee(iban)),
                iban -> List.of(new Envelope<>("a", Optional.of(Set.of(new Masked(5, iban))))));
    }

    @ParameterizedTest
    @MethodSource("requestsWithUnhashedField")
    void anUnseenFieldIsRefusedUnlessItIsNamed(Function<String, Object> request) {
        Call call = callWith(request.apply("DE1234"));
        String message =
                assertThrows(IllegalArgumentException.class, () -> digest(call)).getMessage();
        assertTrue(message.matches(".*\\.iban,.*unseenFields.*@SuppressDigestWarning.*"), message);
        assertThrows(IllegalArgumentException.class, () -> digest(call.unseenFields("Other.iban")));
        assertEquals(
                digest(call.unseenFields("iban")),
                digest(callWith(request.apply("DE5678")).unseenFields("iban")));
    }

    @Test
    void aNamedFieldKeepsTheDigest() {
        Ignored request = new Ignored(5, "DE1234");
        assertEquals(digestOfJson(request), digest(callWith(request).unseenFields("Ignored.iban")));
    }

    sealed interface Command {}

    record Capture(int cents) implements Command {}

    record Refund(int cents) implements Command {}

    record Order(Envelope<Command> first) {}

    record Anything(Object command) {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.DEDUCTION)
    sealed interface Deduced {}

    record Debit(int cents) implements Deduced {}

    record Credit(int cents) implements Deduced {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME)
    sealed interface Typed {}

    record Buy(int cents) implements Typed {}

    record Sell(int cents) implements Typed {}

    interface Open {}

    record Pay(int cents) implements Open {}

    record Repay(int cents) implements Open {}

    enum Up implements Open {
        NOW
    }

    enum Down implements Open {
        NOW
    }

    record Job(Open one, Set<Open> some, Map<UUID, Open[]> many) {}

    static class OtherPayee extends Payee {}

    record To(Payee payee) {}

    record Rounded(BigDecimal amount) {
        @Override
        public BigDecimal amount() {
            return amount.setScale(0, RoundingMode.DOWN);
        }
    }

    static Job jobWithMap(Open item) {
        return new Job(null, null, Map.of(new UUID(1, 2), new Open[] {item}));
    }

    static Stream<List<Object>> requestPairsWithUnhashedClass() {
        return Stream.of(
                List.of(new Job(new Pay(5), null, null), new Job(new Repay(5), null, null)),
                List.of(new Job(Up.NOW, null, null), new Job(Down.NOW, null, null)),
                List.of(
                        new Job(null, Set.of(new Pay(1), new Repay(2)), null),
                        new Job(null, Set.of(new Pay(2), new Repay(1)), null)),
                List.of(Set.of(new Capture(1), new Refund(2)), Set.of(new Capture(2), new Refund(1))),
                List.of(
                        Map.of("a", new Capture(1), "b", new Refund(1)),
                        Map.of("a", new Refund(1), "b", new Capture(1))),
                List.of(jobWithMap(new Pay(5)), jobWithMap(new Repay(5))),
                List.of(new To(new Payee()), new To(new OtherPayee())),
                List.of(new Rounded(new BigDecimal("1.2")), new Rounded(new BigDecimal("1.3"))),
                List.of(new Envelope<>("a", new Capture(5)), new Envelope<>("a", new Refund(5))),
                List.of(new Order(new Envelope<>("a", new Capture(5))), new Order(new Envelope<>("a", new Refund(5)))),
                List.of(new Anything(List.of(new Capture(5))), new Anything(List.of(new Refund(5)))),
                List.of(new Anything(new Buy(5)), new Anything(new Sell(5))));
    }

    @ParameterizedTest
    @MethodSource("requestPairsWithUnhashedClass")
    void requestsWithTheSameJsonAreToldApart(List<Object> pair) {
        assertEquals(digestOfJson(pair.get(0)), digestOfJson(pair.get(1)));
        assertNotEquals(digest(pair.get(0)), digest(pair.get(1)));
    }

    @Test
    void theSupplementIsAStoredFormat() {
        String json = digestOfJson(new Anything(new Pay(5)));
        String supplement = "{\"command\":{\"$class\":\"io.github.onced.RequestInspectorTest$Pay\"}}";
        assertEquals(
                Digest.hashCanonicalBytes((json + "\n" + supplement).getBytes(StandardCharsets.UTF_8)),
                digest(new Anything(new Pay(5))));
    }

    @Test
    void generatedClassesAndTheKindOfACollectionMakeNoDifference() {
        assertEquals(digest(new To(new Payee())), digest(new To(new Payee() {})));
        List<Open> items = List.of(new Pay(1), new Repay(1), new Pay(2));
        assertEquals(digest(new Anything(items)), digest(new Anything(new LinkedList<>(items))));
        assertEquals(
                digest(new Job(null, new LinkedHashSet<>(items), null)),
                digest(new Job(null, new LinkedHashSet<>(items.reversed()), null)));
    }

    @Test
    void aTypeInfoThatWritesNoIdLeavesTheClassToTheOperation() {
        assertNotEquals(
                new OperationNames(callWith(new Debit(5)).identity).nameForNewRecord(),
                new OperationNames(callWith(new Credit(5)).identity).nameForNewRecord());
    }

    @Test
    void aRequestThatTheCodecWritesIsInspectedToo() {
        record Foreign(Thread.Builder unwritable, Open work, String iban) {}
        Codec codec = Codec.of(value -> "{\"cents\":5,\"iban\":\"DE1\"}", (json, type) -> null);
        BiFunction<Open, String, String> digest = (work, iban) ->
                Digest.hashRequestOrRefuse(callWith(new Foreign(Thread.ofVirtual(), work, iban)).identity, codec);
        assertNotEquals(digest.apply(new Pay(5), "DE1"), digest.apply(new Repay(5), "DE1"));
        assertThrows(IllegalArgumentException.class, () -> digest.apply(new Pay(5), "DE2"));
    }

    @JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
    record Usual(
            @JsonSerialize(using = ToStringSerializer.class) long orderId,

            @JsonProperty("sum") @JsonFormat(shape = JsonFormat.Shape.STRING)
            BigDecimal amount,

            BigDecimal round,
            double rate,
            float share,
            String text,
            UUID id,
            LocalDate day,
            byte[] bytes,
            Capture capture,
            List<Typed> trades,
            Envelope<Typed> next) {
        @JsonIgnore
        public boolean isLarge() {
            return amount.signum() > 0;
        }
    }

    record Money(long cents, String currency) {
        @JsonValue
        String text() {
            return BigDecimal.valueOf(cents, 2) + " " + currency.toUpperCase();
        }
    }

    @JsonIdentityInfo(generator = ObjectIdGenerators.IntSequenceGenerator.class)
    static class Linked {
        Linked self = this;
        Linked again = this;
        boolean isOpen = true;
        transient String cache = "any";

        @JsonIgnore
        private final Map<String, Object> more = Map.of("note", "fragile");

        @JsonAnyGetter
        Map<String, Object> more() {
            return more;
        }
    }

    record Known(
            int cents,
            @JsonIgnore @SuppressDigestWarning String token,
            @SuppressDigestWarning Command command) {}

    @SuppressDigestWarning
    record AllKnown(@JsonSerialize(using = Mask.class) String token) {}

    static class Cart {
        @JsonManagedReference
        final List<Line> lines = List.of(new Line(this));

        @JsonIgnore
        final System.Logger log = System.getLogger("cart");

        @JsonIgnore
        final Clock clock = Clock.systemUTC();

        @JsonIgnore
        String note;

        transient int hash = 17;
        transient Object lock = new Object();
        transient Runnable listener = () -> {};
        transient Payee helper = new Payee();
    }

    static class Line {
        int count = 1;

        @JsonBackReference
        final Cart cart;

        Line(Cart cart) {
            this.cart = cart;
        }
    }

    sealed interface Means {}

    record Card(String token) implements Means {}

    record Bank(String iban) implements Means {}

    record Checkout(Means means, Envelope<Capture> capture, Iterable<Pay> more) {}

    static Stream<Object> ordinaryRequests() {
        return Stream.of(
                new Usual(
                        7001,
                        new BigDecimal("10.50"),
                        new BigDecimal("1000.00"),
                        1e-9,
                        0.1f,
                        "Ünï \"İ\"\n😀",
                        UUID.randomUUID(),
                        LocalDate.EPOCH,
                        new byte[] {1},
                        new Capture(-5),
                        List.of(new Buy(1)),
                        new Envelope<>("a", new Sell(2))),
                new Money(1050, "eur"),
                new Linked(),
                new Known(5, "t0k3n", new Refund(1)),
                new AllKnown("t0k3n"),
                new Buy(5),
                new Pay(5),
                Map.of("work", List.of(new Pay(5), Up.NOW)),
                new Ignored(5, null),
                new Cart(),
                new Anything(Map.of("at", LocalDate.EPOCH, "kind", Up.NOW)),
                new Checkout(new Card("t"), new Envelope<>("a", new Capture(5)), List.of(new Pay(5))));
    }

    @ParameterizedTest
    @MethodSource("ordinaryRequests")
    void anOrdinaryRequestKeepsItsDigest(Object request) {
        assertEquals(digestOfJson(request), digest(request));
    }
}
