package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.onced.Call;
import io.github.onced.Conflict;
import io.github.onced.test.DevCluster;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.function.BiFunction;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import tools.jackson.databind.json.JsonMapper;

/** What a call is recorded as: its operation, its arguments and its result. */
class RecordedCallTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static ConfigurableApplicationContext app;
    static Ledger ledger;

    final String key = UUID.randomUUID().toString();

    record Captured(int cents) {}

    record Refunded(int cents) {}

    record Login(String name, @JsonIgnore String token) {}

    static class Ledger {
        @Once(key = "#key")
        public String book(String key, Captured event) {
            return "captured";
        }

        @Once(key = "#key")
        public String book(String key, Refunded event) {
            return "refunded";
        }

        @Once(key = "#key")
        public String any(String key, Object event) {
            return event.toString();
        }

        @Once(key = "#key", operation = "book")
        public String anyNamed(String key, Object event) {
            return event.toString();
        }

        @Once(key = "#key")
        public String third(String key, Captured one, Refunded other, Object event) {
            return event.toString();
        }

        @Once(key = "#key", request = "{#key, #event}")
        public String listed(String key, Object event) {
            return event.toString();
        }

        @Once(key = "#key")
        public String wrapped(String key, Page<Captured> fixed, Page<?> open) {
            return "paid now";
        }

        @Once(key = "#key", unseenFields = "token")
        public String login(String key, Login login) {
            return login.token();
        }

        @Once(key = "#key")
        public String pay(String key, Captured event, String coupon, boolean express) {
            return "paid now";
        }

        @Once(key = "#key")
        public String guessed(String key, String coupon) {
            return "paid now";
        }

        @Once(
                key = "#key",
                addedFields = {"express", "cents"})
        public String named(String key, Captured event, String coupon, boolean express) {
            return "paid now";
        }

        @Once(
                key = "#key",
                addedFields = {})
        public String strict(String key, String coupon) {
            return "paid now";
        }
    }

    static class Sender {
        @Once(key = "#key")
        public String send(String key) {
            return "sent now";
        }

        @Once(key = "#key", operation = "notify")
        public String shared(String key) {
            return UUID.randomUUID().toString();
        }
    }

    static class Beans {
        @Bean
        Sender mail() {
            return new Sender();
        }

        @Bean
        @Lazy
        Sender sms() {
            return new Sender();
        }

        @Bean
        Ledger ledger() {
            return new Ledger();
        }

        @Bean
        Ledger alias(Ledger ledger) {
            return ledger;
        }
    }

    @BeforeAll
    static void start() {
        app = TestApps.builder(cluster, Beans.class).run();
        ledger = app.getBean("ledger", Ledger.class);
    }

    @AfterAll
    static void stop() {
        app.close();
    }

    /** Makes the call that version 0.2.0 makes for a method. */
    String callAsReleasedClient(Class<?> bean, String method, Object... arguments) {
        Call call =
                Call.key(arguments[0]).operation(bean.getName() + "." + method).request(Arrays.asList(arguments));
        return cluster.client().once(call, String.class, attempt -> "by the release");
    }

    @Test
    void anOverloadConflicts() {
        assertThat(ledger.book(key, new Captured(5))).isEqualTo(ledger.book(key, new Captured(5)));
        assertThatThrownBy(() -> ledger.book(key, new Refunded(5))).isInstanceOf(Conflict.class);

        String other = key + "-other";
        assertThat(ledger.book(other, new Refunded(5))).isEqualTo("refunded");
        assertThatThrownBy(() -> ledger.book(other, new Captured(5))).isInstanceOf(Conflict.class);
        assertThat(ledger.book(other, new Refunded(5))).isEqualTo("refunded");
    }

    @Test
    void anArgumentOfAnotherClassConflicts() {
        assertThat(ledger.any(key, new Captured(5))).isEqualTo(ledger.any(key, new Captured(5)));
        assertThatThrownBy(() -> ledger.any(key, new Refunded(5))).isInstanceOf(Conflict.class);
    }

    @Test
    void theClassCountsWhereverAParameterTakesSeveral() {
        List<BiFunction<String, Object, String>> methods = List.of(
                ledger::anyNamed,
                ledger::listed,
                (id, event) -> ledger.third(id, new Captured(1), new Refunded(1), event),
                (id, event) -> ledger.wrapped(id, null, new Page<>(List.of(event))));
        for (BiFunction<String, Object, String> method : methods) {
            String id = UUID.randomUUID().toString();
            assertThat(method.apply(id, new Captured(5))).isEqualTo(method.apply(id, new Captured(5)));
            assertThatThrownBy(() -> method.apply(id, new Refunded(5))).isInstanceOf(Conflict.class);
        }
    }

    @Test
    void theOnlyClassOfATypeArgumentDoesNotCount() {
        callAsReleasedClient(Ledger.class, "wrapped", key, Map.of("items", List.of(Map.of("cents", 5))), null);
        assertThat(ledger.wrapped(key, new Page<>(List.of(new Captured(5))), null))
                .isEqualTo("by the release");
    }

    @Test
    void anUnseenFieldIsRefusedUnlessItIsNamed() {
        assertThatThrownBy(() -> ledger.any(key, new Login("ada", "one"))).hasMessageContaining("Login.token");
        assertThat(ledger.login(key, new Login("ada", "one"))).isEqualTo(ledger.login(key, new Login("ada", "two")));
    }

    @Test
    void anotherBeanOfTheClassConflictsUnlessTheOperationIsNamed() {
        Sender mail = app.getBean("mail", Sender.class);
        mail.send(key);
        Sender sms = app.getBean("sms", Sender.class);
        assertThatThrownBy(() -> sms.send(key)).isInstanceOf(Conflict.class);
        assertThat(mail.shared(key + "-shared")).isEqualTo(sms.shared(key + "-shared"));
    }

    @Test
    void ambiguousWorkDoesNotTakeARecordOfThisVersionThatLacksItsVariant() {
        callAsReleasedClient(Ledger.class, "book", key, Map.of("cents", 5));
        assertThatThrownBy(() -> ledger.book(key, new Captured(5))).isInstanceOf(Conflict.class);
    }

    @Test
    void aReleasedClientFindsTheRecordsOfUnambiguousWork() {
        ledger.pay(key, new Captured(5), null, false);
        assertThat(callAsReleasedClient(Ledger.class, "pay", key, new Captured(5), null, false))
                .isEqualTo("paid now");
    }

    @Test
    void newParametersMakeNoDifferenceWhileTheyAreEmpty() {
        callAsReleasedClient(Ledger.class, "pay", key, new Captured(5));
        assertThat(ledger.pay(key, new Captured(5), null, false)).isEqualTo("by the release");
        assertThatThrownBy(() -> ledger.pay(key, new Captured(5), "x", false)).isInstanceOf(Conflict.class);
        assertThatThrownBy(() -> ledger.pay(key, new Captured(5), null, true)).isInstanceOf(Conflict.class);
    }

    @Test
    void newParametersCauseAWarningUnlessListedInAddedFields() {
        try (WarningCollector warnings = new WarningCollector()) {
            callAsReleasedClient(Ledger.class, "named", key + "-1", Map.of("cents", 0), null);
            assertThat(ledger.named(key + "-1", new Captured(0), null, false)).isEqualTo("by the release");
            callAsReleasedClient(Ledger.class, "named", key + "-2", Map.of(), null);
            assertThat(ledger.named(key + "-2", new Captured(0), null, false)).isEqualTo("by the release");
            callAsReleasedClient(Ledger.class, "named", key + "-3", Map.of("cents", 0));
            assertThatThrownBy(() -> ledger.named(key + "-3", new Captured(0), null, false))
                    .isInstanceOf(Conflict.class);
            callAsReleasedClient(Ledger.class, "strict", key + "-4");
            assertThatThrownBy(() -> ledger.strict(key + "-4", null)).isInstanceOf(Conflict.class);
            assertThat(warnings.messages).isEmpty();
            callAsReleasedClient(Ledger.class, "guessed", key);
            assertThat(ledger.guessed(key, null)).isEqualTo("by the release");
            assertThat(warnings.messages).singleElement().asString().contains("Ledger.guessed", "lacks [coupon]");
        }
    }

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME)
    @JsonSubTypes(@JsonSubTypes.Type(value = Paid.class, name = "paid"))
    interface Status {}

    record Paid(int cents) implements Status {}

    record Page<T>(List<T> items) {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.CLASS)
    static class Base {
        public int base = 1;
    }

    static class Derived extends Base {
        public int derived = 2;
    }

    static class Results {
        @Once(key = "#key")
        public Map<String, Optional<Status>> optional(String key) {
            return Map.of("a", Optional.of(new Paid(5)));
        }

        @Once(key = "#key")
        public Page<Status> page(String key) {
            return new Page<>(List.of(new Paid(5)));
        }

        @Once(key = "#key")
        public List<Base> derived(String key) {
            return List.of(new Derived());
        }
    }

    @ParameterizedTest
    @ValueSource(ints = {2, 3})
    void aResultIsWrittenWithItsDeclaredTypeAndAllItsFields(int jackson) {
        Object mapper = jackson == 2 ? new ObjectMapper().findAndRegisterModules() : new JsonMapper();
        try (var other = TestApps.builder(cluster, Results.class)
                .initializers(context -> context.getBeanFactory().registerSingleton("mapper", mapper))
                .run()) {
            Results results = other.getBean(Results.class);
            assertThat(results.optional(key + "-1")).isEqualTo(results.optional(key + "-1"));
            assertThat(results.page(key + "-2")).isEqualTo(results.page(key + "-2"));
            results.derived(key);
            assertThat(cluster.client().get(key).orElseThrow().json()).contains("\"derived\":2");
        }
    }
}
