package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAutoDetect;
import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIgnoreType;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonProperty.Access;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.annotation.ObjectIdGenerators;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.math.BigDecimal;
import java.net.URI;
import java.sql.Timestamp;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.Currency;
import java.util.Date;
import java.util.GregorianCalendar;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.SortedSet;
import java.util.TimeZone;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.ReentrantLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.EnumSource.Mode;
import tools.jackson.databind.json.JsonMapper;

/** A retry gets the content of the first result, or NotReplayable, with every kind of codec. */
@Timeout(300)
class ExactReplayTest {
    static final TimeZone TOKYO = TimeZone.getTimeZone("Asia/Tokyo");

    enum Mapper {
        STANDARD(JacksonCodec.STANDARD),
        JACKSON_2(Codec.jackson(asInSpringBoot3(new ObjectMapper()))),
        JACKSON_2_SUBCLASS_WITH_ZONE(
                Codec.jackson(asInSpringBoot3(new OwnMapper()).setTimeZone(TOKYO))),
        JACKSON_3(Jackson3.codec(new JsonMapper())),
        JACKSON_3_WITH_ZONE(
                Jackson3.codec(JsonMapper.builder().defaultTimeZone(TOKYO).build())),
        FUNCTIONS(functionsOf(new JsonMapper()));

        final Codec codec;

        Mapper(Codec codec) {
            this.codec = codec;
        }
    }

    static final class OwnMapper extends ObjectMapper {
        private static final long serialVersionUID = 1L;
    }

    static ObjectMapper asInSpringBoot3(ObjectMapper mapper) {
        return mapper.registerModules(new JavaTimeModule(), new Jdk8Module())
                .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
                .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES);
    }

    static Codec functionsOf(JsonMapper mapper) {
        return Codec.of(mapper::writeValueAsString, (json, type) -> mapper.readValue(json, mapper.constructType(type)));
    }

    /** Only collects the warnings. */
    final ClientFixture fixture = new ClientFixture(Onced.builder().endpoints(MemoryNamespace.ENDPOINT));

    Onced onced;

    void use(Codec codec) {
        onced = Onced.builder().inMemory(true).codec(codec).build();
        fixture.logged.clear();
    }

    @AfterEach
    void close() {
        onced.close();
        fixture.close();
    }

    <T> T replay(ResultType<T> type, T value) {
        return ValuesTest.runAndReplay(onced, type, value);
    }

    @SuppressWarnings("unchecked")
    <T> T replay(T value) {
        return (T) replay(ResultType.ofType(value.getClass()), value);
    }

    void assertRefused(Class<?> declared, Object value) {
        assertNull(assertThrows(NotReplayable.class, () -> replay(ResultType.ofType(declared), value))
                .stored());
    }

    @JsonIgnoreProperties(value = "author", allowGetters = true)
    static class Invoice {
        private final List<String> lines = new ArrayList<>();

        @JsonProperty(access = Access.READ_ONLY)
        public long number;

        public String author;

        public List<String> getLines() {
            return lines;
        }

        @JsonProperty(access = Access.READ_ONLY)
        public int getCount() {
            return lines.size();
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Invoice that && number == that.number;
        }

        @Override
        public int hashCode() {
            return Long.hashCode(number);
        }
    }

    record Booking(OffsetDateTime at) {}

    record Created(@JsonProperty(access = Access.READ_ONLY) long id) {}

    static Invoice invoiceWith(String... lines) {
        Invoice invoice = new Invoice();
        invoice.getLines().addAll(List.of(lines));
        return invoice;
    }

    @ParameterizedTest
    @EnumSource(mode = Mode.EXCLUDE, names = "FUNCTIONS")
    void whatAMapperWritesIsReadBack(Mapper mapper) {
        use(mapper.codec);
        Invoice invoice = invoiceWith("tea");
        invoice.number = 7;
        invoice.author = "shop";
        Invoice again = replay(invoice);
        assertEquals(List.of(List.of("tea"), 7L, "shop"), List.of(again.getLines(), again.number, again.author));
        assertEquals(new Created(7), replay(new Created(7)));

        List<String> order = List.of("z", "a", "m");
        assertEquals(order, List.copyOf(replay(new ResultType<Set<String>>() {}, new LinkedHashSet<>(order))));
        Map<String, Object> amount = Map.of("wei", new BigDecimal("1.000000000000000001"));
        assertEquals(amount, replay(new ResultType<Map<String, Object>>() {}, amount));
        assertEquals(List.of(), fixture.logged);
    }

    record Times(
            Instant instant,
            OffsetDateTime offset,
            ZonedDateTime zoned,
            OffsetTime offsetTime,
            Timestamp stamp,
            Date stampAsDate,
            @JsonFormat(pattern = "yyyy-MM-dd HH:mm") Date date,
            @JsonFormat(pattern = "dd.MM.yyyy HH:mm:ss") LocalDateTime local,
            @JsonFormat(pattern = "HH:mm") LocalTime time) {}

    @ParameterizedTest
    @EnumSource(mode = Mode.EXCLUDE, names = "FUNCTIONS")
    void timesKeepTheirZonesAndNanoseconds(Mapper mapper) {
        use(mapper.codec);
        Random random = new Random(1);
        List<String> zones = List.of("Z", "UTC", "Etc/UTC", "+05:30", "Europe/Berlin", "America/St_Johns");
        for (int i = 0; i < 30; i++) {
            Instant at = Instant.ofEpochSecond(random.nextInt(), i % 5 == 0 ? 0 : random.nextInt(1_000_000_000));
            ZonedDateTime zoned = at.atZone(ZoneId.of(zones.get(i % zones.size())));
            OffsetDateTime offset = zoned.toOffsetDateTime();
            Timestamp stamp = Timestamp.from(at);
            Times times = new Times(
                    at,
                    offset,
                    zoned,
                    offset.toOffsetTime(),
                    stamp,
                    i % 5 == 0 ? Date.from(at) : stamp,
                    Date.from(at),
                    zoned.toLocalDateTime(),
                    zoned.toLocalTime());
            assertEquals(times, replay(times));
            GregorianCalendar calendar = GregorianCalendar.from(zoned);
            assertEquals(
                    calendar.toZonedDateTime().toOffsetDateTime(),
                    replay(calendar).toZonedDateTime().toOffsetDateTime());
            assertEquals(new Booking(offset), replay(new Booking(offset)));
        }
        assertEquals(List.of(), fixture.logged);
    }

    record Due(
            @JsonFormat(pattern = "yyyy-dd-MM'T'HH:mm:ss") LocalDateTime at) {}

    @ParameterizedTest
    @EnumSource(mode = Mode.EXCLUDE, names = "FUNCTIONS")
    void theMappersOwnFormatIsStillWrittenAndRead(Mapper mapper) {
        use(mapper.codec);
        Due due = new Due(LocalDateTime.parse("2027-01-02T03:04:05"));
        String json = "{\"at\":\"2027-02-01T03:04:05\"}";
        assertEquals(json, onced.results.encodeAndCheckRoundTrip(due, Due.class).json());
        assertEquals(due, onced.results.decode("key", json, Due.class));
        assertEquals(
                new Booking(OffsetDateTime.parse("2027-01-01T00:30+01:00")),
                onced.results.decode("key", "{\"at\":\"2027-01-01T00:30:00+01:00\"}", Booking.class));
    }

    @Test
    void eachResultIsCheckedIfTheCodecCannotBeAdjusted() {
        use(Mapper.FUNCTIONS.codec);
        Booking inUtc = new Booking(OffsetDateTime.parse("2027-01-01T00:30Z"));
        for (int i = 0; i < 2; i++) {
            assertEquals(inUtc, replay(inUtc));
            assertRefused(Booking.class, new Booking(OffsetDateTime.parse("2027-01-01T00:30+01:00")));
            assertEquals(List.of(), replay(invoiceWith()).getLines());
            assertRefused(Invoice.class, invoiceWith("tea")); // although its equals sees no difference
        }
        assertTrue(fixture.hasLogged("at " + Invoice.class.getName() + ".lines"), fixture.logged.toString());

        ValuesTest.Line line = new ValuesTest.Line(new BigDecimal("1.000000000000000001"), Optional.empty());
        assertRefused(Object.class, line);
        assertRefused(Map.class, Map.of("wei", line.amount()));
    }

    static class Account {
        public String id = "a-1";
        private int balance;

        static Account withBalance(int balance) {
            Account account = new Account();
            account.balance = balance;
            return account;
        }
    }

    static class Savings extends Account {
        public int rate = 3;
    }

    static class Checking extends Account {}

    static class Card {
        private String number;

        public String getNumber() {
            return "****" + number.substring(4);
        }
    }

    static class Page extends ArrayList<String> {
        private static final long serialVersionUID = 1L;

        public int total;
    }

    record Scores(SortedSet<Integer> best) {}

    @ParameterizedTest
    @EnumSource
    void aResultThatWouldLoseContentIsNotReplayed(Mapper mapper) {
        use(mapper.codec);
        assertEquals("a-1", replay(Account.withBalance(0)).id);
        assertRefused(Account.class, Account.withBalance(5));
        assertTrue(fixture.hasLogged("at " + Account.class.getName() + ".balance"), fixture.logged.toString());
        assertRefused(Object.class, Account.withBalance(5));
        assertRefused(Map.class, Map.of(1, List.of(Account.withBalance(0), Account.withBalance(5))));
        assertRefused(Account.class, new Savings());

        Card card = new Card();
        card.number = "42421111";
        assertRefused(Card.class, card);
        Page page = new Page();
        page.total = 40;
        assertRefused(Page.class, page);
        SortedSet<Integer> best = new TreeSet<>(Comparator.reverseOrder());
        best.addAll(List.of(1, 2));
        assertRefused(Scores.class, new Scores(best));
    }

    @ParameterizedTest
    @EnumSource
    void theFirstCallerKeepsAnIterator(Mapper mapper) {
        use(mapper.codec);
        ValuesTest.Pages pages = new ValuesTest.Pages(List.of(1).iterator());
        assertRefused(Map.class, Map.of("all", List.of(pages)));
        assertTrue(pages.rest().hasNext());
    }

    @Test
    void aResultThatIsCommittedByHandIsCheckedToo() {
        use(JacksonCodec.STANDARD);
        for (int balance : List.of(0, 5)) {
            Call call = ClientFixture.randomCall();
            Uncertain doubt = assertThrows(
                    Uncertain.class,
                    () -> onced.once(call, Account.class, attempt -> {
                        throw new IllegalStateException();
                    }));
            onced.commit(doubt.key(), doubt.token().orElseThrow(), Account.withBalance(balance));
            assertEquals(
                    balance > 0, onced.get(doubt.key()).orElseThrow().json().contains("responseOmitted"));
        }
    }

    @JsonIgnoreType
    static class Session {}

    @JsonIgnoreProperties("note")
    static class Customer {
        public String name = "shop";
        public String note;
        public Session session;
        transient String cached;

        @JsonIgnore
        public String token;

        @JsonProperty(access = Access.WRITE_ONLY)
        public String pin;

        @JsonBackReference
        public Account owner;

        @JsonIgnoreProperties("name")
        public Customer referrer;

        private String internal;
        private boolean isVip;

        @JsonIgnore
        public boolean isVip() {
            return isVip;
        }

        @JsonIgnore
        public String getInternal() {
            return internal;
        }
    }

    static class WithEquals {
        public String id = "a";
        private long loadedAt;

        @Override
        public boolean equals(Object other) {
            return other instanceof WithEquals that && id.equals(that.id);
        }

        @Override
        public int hashCode() {
            return id.hashCode();
        }
    }

    @ParameterizedTest
    @EnumSource
    void whatItsAuthorHasExcludedIsNoLoss(Mapper mapper) {
        use(mapper.codec);
        Customer customer = new Customer();
        customer.note = customer.cached = customer.token = customer.pin = customer.internal = "x";
        customer.isVip = true;
        customer.session = new Session();
        customer.owner = new Account();
        customer.referrer = new Customer();
        customer.referrer.name = "other";
        assertEquals("shop", replay(customer).name);

        WithEquals loaded = new WithEquals();
        loaded.loadedAt = 7;
        assertEquals(loaded, replay(loaded));
        assertEquals(List.of(), fixture.logged);
    }

    record Ignoring(
            int a,
            @JsonIgnore int b,
            @JsonIgnore boolean c,
            @JsonIgnore double d,
            @JsonIgnore char e) {}

    @JsonIgnoreProperties("b")
    record IgnoringByName(int a, long b) {}

    @JsonIncludeProperties("a")
    record Including(int a, byte b) {}

    record WriteOnly(
            int a, @JsonProperty(access = Access.WRITE_ONLY) float b) {}

    record WithoutZero(
            int a,
            @JsonInclude(JsonInclude.Include.NON_DEFAULT) short b) {}

    record Pair(int a, int b) {}

    record Outer(@JsonIgnoreProperties("b") Pair pair, List<IgnoringByName> more) {}

    static final class WithCreator {
        public final int a;

        @JsonIgnore
        public final int b;

        @JsonCreator
        WithCreator(@JsonProperty("a") int a, @JsonProperty("b") int b) {
            this.a = a;
            this.b = b;
        }
    }

    @ParameterizedTest
    @EnumSource(mode = Mode.EXCLUDE, names = "FUNCTIONS")
    void aPrimitiveThatIsNotWrittenIsReplayedAsZero(Mapper mapper) {
        use(mapper.codec);
        assertEquals(new Ignoring(1, 0, false, 0, (char) 0), replay(new Ignoring(1, 2, true, 3, 'x')));
        assertEquals(new IgnoringByName(1, 0), replay(new IgnoringByName(1, 2)));
        assertEquals(new Including(1, (byte) 0), replay(new Including(1, (byte) 2)));
        assertEquals(new WriteOnly(1, 0), replay(new WriteOnly(1, 2)));
        assertEquals(new WithoutZero(1, (short) 0), replay(new WithoutZero(1, (short) 0)));
        assertEquals(
                new Outer(new Pair(1, 0), List.of(new IgnoringByName(3, 0))),
                replay(new Outer(new Pair(1, 2), List.of(new IgnoringByName(3, 4)))));
        assertEquals(1, replay(new WithCreator(1, 2)).a);
    }

    @ParameterizedTest
    @EnumSource(names = {"STANDARD", "JACKSON_3"})
    void aPrimitiveThatIsWrittenMustBeInTheRecord(Mapper mapper) {
        use(mapper.codec);
        // Jackson 3 itself takes a missing primitive for zero.
        for (String json : List.of("{\"a\":null}", mapper == Mapper.STANDARD ? "{}" : "{\"a\":\"x\"}")) {
            assertThrows(Exception.class, () -> mapper.codec.decode(json, Ignoring.class));
            assertThrows(Exception.class, () -> mapper.codec.decode("[" + json + "]", Ignoring[].class));
        }
        assertThrows(Exception.class, () -> mapper.codec.decode("null", int.class));
    }

    @JsonIgnoreProperties("balance")
    interface WithoutBalance {}

    @JsonAutoDetect(fieldVisibility = JsonAutoDetect.Visibility.ANY)
    interface WithAllFields {}

    @Test
    void aMixInExcludesOrIncludesAField() {
        Map.of(WithoutBalance.class, 0, WithAllFields.class, 5).forEach((mixIn, balance) -> {
            for (Codec codec : List.of(
                    Codec.jackson(new ObjectMapper().addMixIn(Account.class, mixIn)),
                    Jackson3.codec(
                            JsonMapper.builder().addMixIn(Account.class, mixIn).build()))) {
                use(codec);
                assertEquals(balance, replay(Account.withBalance(5)).balance);
                onced.close();
            }
        });
    }

    @ParameterizedTest
    @EnumSource
    void anotherTypeWithTheSameContentIsReplayed(Mapper mapper) {
        use(mapper.codec);
        Map<Object, Object> row = new LinkedHashMap<>();
        for (Object value : Arrays.asList(
                null,
                7L,
                (short) 7,
                0.1f,
                0.1 + 0.2,
                Double.NaN,
                'c',
                new BigDecimal("10.50"),
                UUID.randomUUID(),
                TimeUnit.DAYS,
                new byte[] {1},
                new int[] {1},
                new String[] {"a"},
                Set.of(1, 2, 3),
                Optional.of(7L),
                Optional.empty(),
                new Timestamp(7),
                Map.of(7, "a", LocalDate.EPOCH, "b", new Date(0), "c"),
                new ValuesTest.OneWay(1, 2),
                invoiceWith("tea"),
                new Savings(),
                new ValuesTest.Order("7", BigDecimal.TEN, Instant.EPOCH),
                new Due(LocalDateTime.of(2027, 1, 2, 3, 4, 5, 6)))) {
            row.put("v" + row.size(), value);
            replay(ResultType.of(Object.class), value);
        }
        assertEquals(
                row.keySet(),
                replay(new ResultType<Map<Object, Object>>() {}, row).keySet());
        assertSame(
                Account.class,
                replay(ResultType.of(Account.class), new Checking()).getClass());
        assertTrue(fixture.hasLogged("with the same content in other types"));
        assertFalse(fixture.hasLogged("NotReplayable"), fixture.logged.toString());
    }

    static class Address {
        public String city;
    }

    @JsonInclude(JsonInclude.Include.NON_EMPTY)
    @JsonIdentityInfo(generator = ObjectIdGenerators.IntSequenceGenerator.class)
    static class Ordinary {
        @JsonUnwrapped
        public Address absent;

        public Ordinary self;
        public List<String> none;
        public Set<Savings> accounts = new HashSet<>();
        public Map<UUID, int[]> counts = Map.of();
        public AtomicInteger tries;
        public StringBuilder log;
        public URI link;
        public Currency currency;
        public Locale locale;
        public java.sql.Date day;
        private final Object monitor = new Object();
        private final ReentrantLock lock = new ReentrantLock();
        private String cachedLabel;

        public String getLabel() {
            cachedLabel = cachedLabel == null ? "order " + link : cachedLabel;
            return cachedLabel;
        }

        public long getRenderedAt() {
            return System.nanoTime();
        }
    }

    @ParameterizedTest
    @EnumSource
    void anOrdinaryBeanIsReplayed(Mapper mapper) {
        use(mapper.codec);
        Ordinary bean = new Ordinary();
        bean.self = bean;
        bean.none = List.of();
        for (int rate = 0; rate < 20; rate++) {
            Savings account = new Savings();
            account.rate = rate;
            bean.accounts.add(account);
        }
        bean.counts = Map.of(UUID.randomUUID(), new int[] {1}, UUID.randomUUID(), new int[] {2});
        bean.tries = new AtomicInteger(2);
        bean.log = new StringBuilder("paid");
        bean.link = URI.create("urn:order:7");
        bean.currency = Currency.getInstance("EUR");
        bean.locale = Locale.GERMANY;
        bean.day = java.sql.Date.valueOf("2027-01-31");
        assertEquals(20, replay(bean).accounts.size());
    }

    @Test
    void aTreeOfJsonIsReplayed() {
        use(Mapper.JACKSON_2.codec);
        var two = Json.newObject().put("id", 7L).put("amount", new BigDecimal("10.50"));
        assertEquals(7, replay(two).get("id").asInt());
        onced.close();

        use(Mapper.JACKSON_3.codec);
        var three = new JsonMapper().createObjectNode().put("id", 7L).put("amount", new BigDecimal("10.50"));
        assertEquals(7, replay(three).get("id").asInt());
    }
}
