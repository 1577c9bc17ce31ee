package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The same work stays the same after a deploy, and other work never passes for it. */
@Timeout(300)
class DeployTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    final ClientFixture fixture = new ClientFixture(ClientFixture.withLongTimeouts(cluster.builder()));

    @AfterEach
    void close() {
        fixture.close();
    }

    /** Returns "replayed" or "conflict". The second call must not run. */
    String outcomeOfSecondCall(Call first, Call second) {
        fixture.onced.once(first, String.class, attempt -> "replayed");
        try {
            return fixture.onced.once(second, String.class, attempt -> "ran twice");
        } catch (Conflict e) {
            return "conflict";
        }
    }

    String outcomeOfSecondRequest(Object first, Object second) {
        Call call = ClientFixture.randomCall();
        return outcomeOfSecondCall(call.request(first), call.request(second));
    }

    record V1(String id, int cents, String note) {}

    record V2(String id, String coupon, int cents, String note) {}

    record V3(String id, String coupon, int cents, String note, boolean gift, List<String> tags, Optional<V1> next) {}

    static V3 newV3Request(String coupon, int cents, boolean gift) {
        return new V3("a", coupon, cents, null, gift, List.of(), Optional.empty());
    }

    @Test
    void fieldsOfSeveralDeploysMakeNoDifferenceWhileTheyHaveTheirDefault() {
        V1 first = new V1("a", 5, null);
        assertEquals("replayed", outcomeOfSecondRequest(first, new V2("a", null, 5, null)));
        assertEquals("replayed", outcomeOfSecondRequest(first, newV3Request(null, 5, false)));
        assertEquals("replayed", outcomeOfSecondRequest(new V2("a", null, 5, null), newV3Request(null, 5, false)));
        assertEquals("replayed", outcomeOfSecondRequest(new V2("a", "x", 5, null), newV3Request("x", 5, false)));
        assertEquals("conflict", outcomeOfSecondRequest(first, newV3Request(null, 6, false)));
        assertEquals("conflict", outcomeOfSecondRequest(first, newV3Request(null, 0, false)));
        assertEquals("conflict", outcomeOfSecondRequest(first, newV3Request("x", 5, false)));
        assertEquals("conflict", outcomeOfSecondRequest(first, newV3Request(null, 5, true)));
        assertEquals("conflict", outcomeOfSecondRequest(new V1("a", 5, "noted"), newV3Request(null, 5, false)));
    }

    @Test
    void anUnlistedAddedFieldWarnsOnceForEachOperation() {
        for (String operation : List.of("pay", "pay", "bill")) {
            Call call = ClientFixture.randomCall().operation(operation);
            assertEquals(
                    "replayed",
                    outcomeOfSecondCall(call.request(new V1("a", 5, null)), call.request(new V2("a", null, 5, null))));
        }
        assertEquals(2, fixture.logged.size(), fixture.logged.toString());
        assertTrue(fixture.logged.get(0).matches(".*\"pay\".*addedFields.*lacks \\[coupon].*"), fixture.logged.get(0));
    }

    record Renamed(
            String id,
            int cents,
            String note,
            @JsonProperty("coupon_code") String coupon) {}

    @Test
    void onlyNamedFieldsMayBeMissing() {
        Call call = ClientFixture.randomCall();
        Call old = call.request(List.of(new V1("a", 5, null)));
        Call now = call.request(List.of(newV3Request(null, 5, false)));
        assertEquals("replayed", outcomeOfSecondCall(old, now.addedFields("coupon", "gift", "tags", "next")));
        assertEquals("conflict", outcomeOfSecondCall(old, now.addedFields("coupon", "gift", "tags")));
        assertEquals(
                "conflict",
                outcomeOfSecondCall(
                        old, call.request(List.of(new V2("a", "x", 5, null))).addedFields("coupon")));
        Call renamed = call.request(List.of(new Renamed("a", 5, null, null)));
        assertEquals("replayed", outcomeOfSecondCall(old, renamed.addedFields("coupon_code")));
        assertEquals("replayed", outcomeOfSecondCall(old, renamed.addedFields("coupon")));
        assertEquals(
                "replayed", outcomeOfSecondCall(old, now.addedFields().formerRequest(List.of(new V1("a", 5, null)))));
        fixture.sent.clear();
        assertEquals("conflict", outcomeOfSecondCall(old, now.addedFields()));
        assertTrue(fixture.sent.stream().noneMatch(request -> request.url().contains("/records/")));
        assertEquals(List.of(), fixture.logged);
        assertThrows(IllegalArgumentException.class, () -> call.addedFields("coupon", " "));
    }

    @Test
    void addedFieldsMayBeMissingInsideCollections() {
        V1 a = new V1("a", 1, null);
        V1 b = new V1("b", 2, "n");
        V2 newA = new V2("a", null, 1, null);
        V2 newB = new V2("b", null, 2, "n");
        assertEquals(
                "replayed", outcomeOfSecondRequest(Map.of("all", List.of(a, b)), Map.of("all", List.of(newA, newB))));
        assertEquals("replayed", outcomeOfSecondRequest(Set.of(a, b), Set.of(newA, newB)));
    }

    static class Bean {
        public int cents = 5;
        public String currency = "EUR";
        public boolean capture = true;
    }

    record Normal(int cents, String currency) {
        Normal {
            currency = currency == null ? "EUR" : currency;
        }
    }

    static class Sparse {
        public int cents = 5;

        @JsonInclude(JsonInclude.Include.NON_DEFAULT)
        public boolean capture = true;
    }

    @Test
    void theDefaultIsWhatTheClassMakesOfAMissingField() {
        Map<String, Object> before = Map.of("cents", 5);
        assertEquals("replayed", outcomeOfSecondRequest(before, new Bean()));
        assertEquals("replayed", outcomeOfSecondRequest(before, new Normal(5, null)));
        assertEquals("conflict", outcomeOfSecondRequest(before, new Normal(5, "USD")));
        Bean uncaptured = new Bean();
        uncaptured.capture = false;
        assertEquals("conflict", outcomeOfSecondRequest(before, uncaptured));
        Sparse leftOut = new Sparse();
        leftOut.capture = false;
        assertEquals("conflict", outcomeOfSecondRequest(leftOut, new Sparse()));
    }

    static class Open {
        public int cents = 5;
        private final Map<String, Object> more = new HashMap<>();

        @JsonAnyGetter
        Map<String, Object> more() {
            return more;
        }
    }

    @Test
    void theEntryOfAMapIsNeverLeftOut() {
        assertEquals("conflict", outcomeOfSecondRequest(Map.of(), Collections.singletonMap("limit", null)));
        Open cleared = new Open();
        cleared.more.put("limit", null);
        assertEquals("conflict", outcomeOfSecondRequest(new Open(), cleared));
    }

    @Test
    void anUncertainKeyIsRedrivenWithItsEffectId() {
        Call call = ClientFixture.randomCall().redriveFor(Duration.ofHours(1)).waitFor(ClientFixture.LONG_TIMEOUT);
        List<String> ids = new ArrayList<>();
        assertThrows(
                Uncertain.class,
                () -> fixture.onced.once(call.request(new V1("a", 5, null)), Void.class, attempt -> {
                    ids.add(attempt.effectId());
                    throw new IOException("timeout");
                }));
        fixture.onced
                .onceAsync(
                        call.request(newV3Request(null, 5, false)),
                        Boolean.class,
                        attempt -> CompletableFuture.completedFuture(ids.add(attempt.effectId())))
                .join();
        assertEquals(List.of(ids.get(0), ids.get(0)), ids);
    }

    record Wide(
            int cents,
            Long a,
            Long b,
            Long c,
            Long d,
            Long e,
            Long f,
            Long g,
            Long h,
            Long i,
            Long j,
            Long k,
            Long l) {}

    record Wider(Wide wide, V3 order, V2 other, Bean bean, Normal normal, V1 last, Open open) {}

    @Test
    void theFormerDigestSearchIsBoundedAndReadsTheRecordOnce() {
        Wide wide = new Wide(1, null, null, null, null, null, null, null, null, null, null, null, null);
        Wider wider = new Wider(
                wide, newV3Request(null, 0, false), new V2(null, null, 0, null), new Bean(), null, null, null);
        assertEquals("conflict", outcomeOfSecondRequest("other", wider)); // it has 2^30 forms
        assertEquals(2, fixture.countRequests("reserve"));
        assertEquals(
                1,
                fixture.sent.stream().filter(r -> r.url().contains("/records/")).count());
    }

    @Test
    void aRecordThatCannotBeReadIsNoConflict() {
        try (ClientFixture brief = new ClientFixture(cluster.builder().budget(Duration.ofSeconds(2)))) {
            Call call = ClientFixture.randomCall();
            fixture.onced.once(call.request(new V1("a", 5, null)), String.class, attempt -> "first");
            brief.network = request ->
                    request.url().contains("/records/") ? ClientFixture.newReply(503, "") : request.forwardToNode();
            assertThrows(
                    Unavailable.class,
                    () -> brief.onced.once(
                            call.request(newV3Request(null, 5, false)), String.class, attempt -> "second"));
        }
    }

    @Test
    void formerNamesAndFormsCombineWithNewFields() {
        Call call = ClientFixture.randomCall();
        Call old = call.operation("charge").request(new V1("a", 5, null));
        Call renamed = call.operation("pay").request(newV3Request(null, 5, false));
        assertEquals("conflict", outcomeOfSecondCall(old, renamed));
        assertEquals("replayed", outcomeOfSecondCall(old, renamed.formerOperations("bill", "charge")));
        assertEquals(
                "conflict",
                outcomeOfSecondCall(old, renamed.formerOperations("charge").request(newV3Request(null, 6, false))));
        assertEquals(
                "replayed",
                outcomeOfSecondCall(old, old.request("new form").formerRequest(newV3Request(null, 5, false))));
        Call unnamed = ClientFixture.randomCall();
        assertEquals(
                "replayed",
                outcomeOfSecondCall(unnamed, unnamed.operation("pay").formerOperations("")));
    }

    sealed interface Command {}

    record Capture(String id, int cents) implements Command {}

    record Refund(String id, int cents) implements Command {}

    record Reversal(String id, int cents, String reason) implements Command {}

    record Hold(String account) implements Command {}

    @Test
    void anotherClassWithTheSameFieldsConflicts() {
        Capture capture = new Capture("a", 5);
        assertEquals("replayed", outcomeOfSecondRequest(capture, capture));
        assertEquals("conflict", outcomeOfSecondRequest(capture, new Refund("a", 5)));
        assertEquals("conflict", outcomeOfSecondRequest(capture, new Reversal("a", 5, null)));
        assertEquals(
                "conflict",
                outcomeOfSecondRequest(Map.of("do", List.of(capture)), Map.of("do", List.of(new Refund("a", 5)))));
        assertEquals(List.of(), fixture.logged);
    }

    /** A map has the digest and the operation that 0.2.0 gives to a record. */
    @Test
    void recordsAreSharedWithReleasedClients() {
        Map<String, Object> released = Map.of("id", "a", "cents", 5);
        assertEquals("conflict", outcomeOfSecondRequest(released, new Capture("a", 5)));
        fixture.unversioned = true;
        assertEquals("replayed", outcomeOfSecondRequest(new Hold("x"), Map.of("account", "x")));
        assertFalse(fixture.hasLogged("takes it for its own"));
        assertEquals("replayed", outcomeOfSecondRequest(released, new Capture("a", 5)));
        assertTrue(fixture.hasLogged("takes it for its own"));
        assertEquals("conflict", outcomeOfSecondRequest(released, new Reversal("a", 5, null)));
    }

    @Test
    void aLongOperationIsHashed() {
        Call call = Integration.defaultOperation(ClientFixture.randomCall(), "x".repeat(200));
        Call first = Integration.variant(call, "(int)", true);
        assertEquals("conflict", outcomeOfSecondCall(first, Integration.variant(call, "(long)", true)));
        assertEquals("replayed", outcomeOfSecondCall(first, Integration.variant(call, "(int)", false)));
    }

    record Transfer(
            int cents,

            @JsonProperty(access = JsonProperty.Access.WRITE_ONLY)
            String iban) {}

    record Batch(List<Command> commands) {}

    record NotedBatch(List<Command> commands, String note) {}

    @Test
    void anUnseenFieldIsRefusedBeforeTheClaim() {
        Call call = ClientFixture.randomCall().request(new Transfer(5, "DE1"));
        assertThrows(IllegalArgumentException.class, () -> fixture.onced.once(call, Void.class, attempt -> null));
        assertEquals(0, fixture.countRequests("reserve"));
        assertEquals("replayed", outcomeOfSecondCall(call.unseenFields("iban"), call.unseenFields("iban")));
    }

    @Test
    void theClassCountsInsideAnObjectAndUnderANamedOperation() {
        List<Command> captures = List.of(new Capture("a", 5));
        List<Command> refunds = List.of(new Refund("a", 5));
        assertEquals("conflict", outcomeOfSecondRequest(new Batch(captures), new Batch(refunds)));
        assertEquals("replayed", outcomeOfSecondRequest(new Batch(captures), new NotedBatch(captures, null)));
        assertEquals("conflict", outcomeOfSecondRequest(new Batch(captures), new NotedBatch(refunds, null)));
        Call call = ClientFixture.randomCall().operation("book");
        assertEquals("conflict", outcomeOfSecondCall(call.request(captures.get(0)), call.request(refunds.get(0))));
    }

    /** A map has the digest and the operation that 0.9.0 gives to a record. */
    @ParameterizedTest
    @CsvSource({"true, replayed", "false, conflict"})
    void onlyARecordWithoutADigestVersionMayLackTheClass(boolean unversioned, String outcome) {
        fixture.unversioned = unversioned;
        Map<String, Object> command = Map.of("id", "a", "cents", 5);
        Map<String, Object> batch = Map.of("commands", List.of(command));
        List<Command> captures = List.of(new Capture("a", 5));
        assertEquals(outcome, outcomeOfSecondRequest(batch, new Batch(captures)));
        assertEquals(outcome, outcomeOfSecondRequest(batch, new NotedBatch(captures, null)));
        assertEquals("conflict", outcomeOfSecondRequest(batch, new Batch(List.of(new Capture("a", 6)))));
        Call call = ClientFixture.randomCall().operation("book");
        assertEquals(outcome, outcomeOfSecondCall(call.request(command), call.request(new Reversal("a", 5, null))));
    }

    @Test
    void aReleasedRecordOfAnEarlierVersionRunsOnceAndIsReplayed() {
        Call call = ClientFixture.randomCall();
        fixture.unversioned = true;
        Call old = call.request(Map.of("commands", List.of(Map.of("id", "a", "cents", 5))));
        assertThrows(
                NotStarted.class,
                () -> fixture.onced.once(old, Void.class, attempt -> {
                    throw new NotStarted();
                }));
        fixture.unversioned = false;
        Call retry = call.request(new Batch(List.of(new Capture("a", 5))));
        assertEquals("replayed", outcomeOfSecondCall(retry, retry));
    }

    @Test
    void theClusterInMemoryMarksItsRecords() {
        try (Onced onced = Onced.builder().inMemory(true).build()) {
            Call call = ClientFixture.randomCall();
            onced.once(call.request(Map.of("id", "a", "cents", 5)), Void.class, attempt -> null);
            assertThrows(
                    Conflict.class, () -> onced.once(call.request(new Capture("a", 5)), Void.class, attempt -> null));
        }
    }

    @SuppressDigestWarning
    sealed interface Known {}

    record Debit(int cents) implements Known {}

    record Credit(int cents) implements Known {}

    @Test
    void aSuppressedWarningChangesNoOperation() {
        Call call = ClientFixture.randomCall().operation("book");
        assertEquals("replayed", outcomeOfSecondCall(call.request(new Debit(5)), call.request(Map.of("cents", 5))));
        assertEquals("conflict", outcomeOfSecondRequest(new Debit(5), new Credit(5)));
        assertEquals(List.of(), fixture.logged);
    }
}
