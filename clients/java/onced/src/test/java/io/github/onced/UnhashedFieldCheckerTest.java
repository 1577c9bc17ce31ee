package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonAutoDetect;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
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
import java.time.LocalDate;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** What a request has and its digest lacks causes one warning, and nothing else does. */
class UnhashedFieldCheckerTest {
    final ClientFixture fixture =
            new ClientFixture(Onced.builder().endpoints(MemoryNamespace.ENDPOINT)); // only for its log
    final UnhashedFieldChecker checker = new UnhashedFieldChecker(new Log());

    @AfterEach
    void close() {
        fixture.close();
    }

    String digest(Object request) {
        return Digest.hashRequestAndWarnOfGaps(request, JacksonCodec.STANDARD, checker);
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
                iban -> new AsBase(new BankPayee(iban)),
                iban -> List.of(new Envelope<>("a", Optional.of(Set.of(new Masked(5, iban))))));
    }

    @ParameterizedTest
    @MethodSource("requestsWithUnhashedField")
    void warnsOfAnUnhashedField(Function<String, Object> request) {
        assertEquals(digest(request.apply("DE1234")), digest(request.apply("DE5678")));
        assertEquals(1, fixture.logged.size(), fixture.logged.toString());
        assertTrue(
                fixture.logged.get(0).matches(".*(\\.iban,|\\[iban]).*@SuppressDigestWarning.*"),
                fixture.logged.get(0));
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

    static Stream<List<Object>> requestPairsWithUnhashedClass() {
        return Stream.of(
                List.of(new Envelope<>("a", new Capture(5)), new Envelope<>("a", new Refund(5))),
                List.of(new Order(new Envelope<>("a", new Capture(5))), new Order(new Envelope<>("a", new Refund(5)))),
                List.of(new Anything(List.of(new Capture(5))), new Anything(List.of(new Refund(5)))),
                List.of(new Anything(new Buy(5)), new Anything(new Sell(5))));
    }

    @ParameterizedTest
    @MethodSource("requestPairsWithUnhashedClass")
    void warnsOfAnUnhashedClass(List<Object> pair) {
        assertEquals(digest(pair.get(0)), digest(pair.get(1)));
        assertEquals(1, fixture.logged.size(), fixture.logged.toString());
        assertTrue(fixture.hasLogged("does not show the class of"));
    }

    @Test
    void warnsOfAClassWhoseTypeInfoWritesNoId() {
        assertEquals(digest(new Debit(5)), digest(new Credit(5)));
        assertTrue(fixture.hasLogged("the class of " + Debit.class.getName()), fixture.logged.toString());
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

    @Test
    void otherRequestsCauseNoWarning() {
        digest(new Usual(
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
                new Envelope<>("a", new Sell(2))));
        digest(List.of(
                new Money(1050, "eur"), new Linked(), new Known(5, "t0k3n", new Refund(1)), new AllKnown("t0k3n")));
        digest(new Buy(5));
        assertEquals(List.of(), fixture.logged);
    }
}
