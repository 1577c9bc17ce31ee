package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.onced.Attempt;
import io.github.onced.Call;
import io.github.onced.Conflict;
import io.github.onced.Failed;
import io.github.onced.InFlight;
import io.github.onced.NotStarted;
import io.github.onced.Uncertain;
import io.github.onced.test.DevCluster;
import jakarta.validation.ConstraintViolationException;
import jakarta.validation.constraints.Positive;
import java.io.File;
import java.io.IOException;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiFunction;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.validation.annotation.Validated;
import org.springframework.validation.beanvalidation.MethodValidationPostProcessor;

@Timeout(300)
class OnceTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static final AtomicInteger runs = new AtomicInteger();
    static ConfigurableApplicationContext app;
    static Bank bank;

    record Order(Object id, int cents) {}

    record Receipt(UUID id, BigDecimal amount, Instant at) {
        static Receipt next() {
            runs.incrementAndGet();
            return new Receipt(UUID.randomUUID(), new BigDecimal("10.50"), Instant.now());
        }
    }

    abstract static class Handler<T> {
        @Once(key = "{'inherited', #id}")
        public List<T> handle(String id) {
            return List.of(make());
        }

        abstract T make();
    }

    @Validated
    static class Bank extends Handler<Receipt> {
        @Override
        Receipt make() {
            return Receipt.next();
        }

        @Once(key = "'charge:' + #order.id + ':1'")
        public Map<String, List<Receipt>> charge(Order order) {
            return Map.of("paid", List.of(Receipt.next()));
        }

        @Once(key = "{#prefix + #id, 'end'}")
        public void joined(String prefix, String id) {}

        @Once(key = "#key", request = "null")
        public Object run(Object key, Callable<?> work) throws Exception {
            runs.incrementAndGet();
            return work.call();
        }

        @Once(key = "#p0", request = "#p0", redriveFor = "${window}", waitFor = "1m")
        public void send(String key, List<String> effectIds) throws IOException {
            effectIds.add(Attempt.current().effectId());
            if (effectIds.size() == 1) {
                throw new IOException("timeout");
            }
        }

        @Once(key = "@calls.of(#id)")
        public long whole(String id, Thread unwritable) {
            return runs.incrementAndGet();
        }

        @Once(key = "#key", request = "#key")
        public CompletableFuture<List<Receipt>> later(String key, Callable<CompletableFuture<List<Receipt>>> start)
                throws Exception {
            return start.call();
        }

        @Async
        @Once(key = "#key")
        public CompletableFuture<String> elsewhere(String key) {
            runs.incrementAndGet();
            return CompletableFuture.completedFuture(
                    Attempt.current().key() + " in " + Thread.currentThread().getName());
        }

        @Retryable(backoff = @Backoff(1))
        @Once(key = "#key")
        public int retried(String key, boolean certain) {
            if (runs.incrementAndGet() == 1) {
                throw certain ? new NotStarted() : new IllegalStateException("timeout");
            }
            return runs.get();
        }

        @Once(key = "#key")
        public int validated(String key, @Positive int cents) {
            return cents;
        }
    }

    static class Calls {
        public Call of(String id) {
            return Call.key("whole", id).request(id);
        }
    }

    static class Scoped {
        @Once(key = "#key")
        Receipt charge(String key) {
            return Receipt.next();
        }
    }

    @EnableAsync(proxyTargetClass = true)
    @EnableRetry(proxyTargetClass = true)
    static class Setup {
        @Bean
        static MethodValidationPostProcessor validation() {
            return new MethodValidationPostProcessor();
        }

        @Bean
        Calls calls() {
            return new Calls();
        }

        @Bean
        @Scope(value = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
        Scoped scoped() {
            return new Scoped();
        }
    }

    @BeforeAll
    static void start() {
        app = TestApps.builder(cluster, Setup.class, Bank.class)
                .properties("window=1h")
                .run();
        bank = app.getBean(Bank.class);
    }

    @AfterAll
    static void stop() {
        app.close();
    }

    @BeforeEach
    void reset() {
        runs.set(0);
    }

    @Test
    void genericResultsReplayEqual() {
        assertThat(bank.charge(new Order(7, 100))).isEqualTo(bank.charge(new Order(7, 100)));
        assertThat(bank.handle("a")).isEqualTo(bank.handle("a"));
        assertThat(runs).hasValue(2);
        assertThat(TestApps.keyStatus(cluster, "charge:7:1")).isEqualTo("committed");
        assertThat(TestApps.keyStatus(cluster, "inherited:a")).isEqualTo("committed");
    }

    @Test
    void otherArgumentsOrAnotherMethodConflict() {
        bank.validated("conflict-1", 100);
        assertThatThrownBy(() -> bank.validated("conflict-1", 200)).isInstanceOf(Conflict.class);
        bank.elsewhere("conflict-2").join();
        assertThatThrownBy(() -> app.getBean(Scoped.class).charge("conflict-2")).isInstanceOf(Conflict.class);
    }

    @Test
    void aMissingIdIsRefusedBeforeTheClaim() {
        for (Object id : Arrays.asList(null, "", " \t", new Object(), new byte[] {1})) {
            assertThatIllegalArgumentException()
                    .isThrownBy(() -> bank.charge(new Order(id, 1)))
                    .withMessageContaining("Bank.charge");
            assertThatIllegalArgumentException().isThrownBy(() -> bank.run(id, () -> 1));
        }
        assertThatIllegalArgumentException().isThrownBy(() -> bank.charge(null));
        assertThatIllegalArgumentException().isThrownBy(() -> bank.handle(null));
        assertThatIllegalArgumentException().isThrownBy(() -> bank.joined("pay:", null));
        bank.joined("pay:", "1");
        assertThat(TestApps.keyStatus(cluster, "pay:1:end")).isEqualTo("committed");
        assertThat(runs).hasValue(0);
        assertThat(TestApps.keyStatus(cluster, "charge:null:1")).isEqualTo("none");
    }

    @Test
    void aCallFromTheKeyExpressionIsUsedUnchanged() {
        assertThat(bank.whole("123", Thread.currentThread())).isEqualTo(bank.whole("123", null));
        assertThat(cluster.client().once(new Calls().of("123"), Long.class, attempt -> 9L))
                .isEqualTo(1);
    }

    @Test
    void exceptionsSettleTheKeyAsInOnce() {
        for (int i = 0; i < 2; i++) {
            assertThatThrownBy(() -> bank.run("fails-001", () -> {
                        throw new Failed("declined");
                    }))
                    .isInstanceOf(Failed.class);
            assertThatThrownBy(() -> bank.run("breaks-001", () -> {
                        throw new IOException("timeout");
                    }))
                    .isInstanceOf(Uncertain.class);
        }
        assertThat(runs).hasValue(2);
    }

    @Test
    void aRedriveHasTheSameEffectId() throws IOException {
        List<String> ids = new ArrayList<>();
        assertThatThrownBy(() -> bank.send("redrive-1", ids)).isInstanceOf(Uncertain.class);
        bank.send("redrive-1", ids);
        bank.send("redrive-1", ids);
        assertThat(ids).containsExactly(ids.get(0), ids.get(0));
    }

    @Test
    void aFutureIsAwaitedBeforeTheCommit() throws Exception {
        CompletableFuture<List<Receipt>> work = new CompletableFuture<>();
        CountDownLatch started = new CountDownLatch(1);
        var first = new FutureTask<>(() -> bank.later("future-01", () -> {
            started.countDown();
            return work;
        }));
        new Thread(first).start();
        started.await();
        assertThatThrownBy(() -> bank.later("future-01", null)).isInstanceOf(InFlight.class);
        work.complete(List.of(Receipt.next()));
        assertThat(first.get().get()).isEqualTo(work.get());
        assertThat(bank.later("future-01", null).get()).isEqualTo(work.get());

        assertThatThrownBy(() -> bank.later("future-02", () -> CompletableFuture.failedFuture(new IOException())))
                .isInstanceOf(Uncertain.class);
    }

    @Test
    void asyncClaimsInItsOwnThread() {
        String first = bank.elsewhere("async-001").join();
        assertThat(first)
                .startsWith("async-001 in ")
                .doesNotEndWith(" " + Thread.currentThread().getName());
        assertThat(bank.elsewhere("async-001").join()).isEqualTo(first);
        assertThat(runs).hasValue(1);
    }

    @Test
    void eachRetryClaimsAgain() {
        assertThatThrownBy(() -> bank.retried("retried-1", false)).isInstanceOf(Uncertain.class);
        assertThat(runs).hasValue(1);
        runs.set(0);
        assertThat(bank.retried("retried-2", true)).isEqualTo(2);
    }

    @Test
    void argumentsAreValidatedBeforeTheClaim() {
        assertThatThrownBy(() -> bank.validated("invalid-1", -1)).isInstanceOf(ConstraintViolationException.class);
        assertThat(TestApps.keyStatus(cluster, "invalid-1")).isEqualTo("none");
    }

    @Test
    void aScopedBeanIsGuardedOnce() {
        Scoped scoped = app.getBean(Scoped.class);
        assertThat(scoped.charge("scoped-01")).isEqualTo(scoped.charge("scoped-01"));
    }

    static class Mailer extends Handler<Receipt> {
        @Override
        Receipt make() {
            return Receipt.next();
        }
    }

    @Test
    void aMethodOfTheSameNameInAnotherBeanIsNotSkipped() {
        try (var other = TestApps.builder(cluster, Mailer.class).run()) {
            bank.handle("shared");
            assertThatThrownBy(() -> other.getBean(Mailer.class).handle("shared"))
                    .isInstanceOf(Conflict.class);
        }
    }

    /** Calls its own method in ways that pass the proxy. */
    static class CallsItselfThroughProxy extends Scoped {
        @Autowired
        @Lazy
        CallsItselfThroughProxy self;

        @Autowired
        ObjectProvider<CallsItselfThroughProxy> provider;

        @Override
        Receipt charge(String key) {
            return super.charge(key);
        }

        Receipt charge(int overloaded) {
            return self.charge("careful-" + overloaded);
        }

        Receipt byOverload() {
            return charge(1);
        }

        Receipt byProvider() {
            return provider.getObject().charge("careful-1");
        }

        Receipt byReference() {
            return Optional.of("careful-1").map(self::charge).orElseThrow();
        }

        Receipt byArgument(CallsItselfThroughProxy given) {
            return given.charge("careful-1");
        }

        BiFunction<CallsItselfThroughProxy, String, Receipt> unbound() {
            return CallsItselfThroughProxy::charge;
        }

        class Inner {
            Receipt byField() {
                return self.charge("careful-1");
            }
        }

        class OfTheProxy {
            Receipt go() {
                return charge("careful-1");
            }
        }

        record Holder(CallsItselfThroughProxy bean) {
            Receipt go() {
                return bean.charge("careful-1");
            }
        }

        static class Changing {
            CallsItselfThroughProxy bean;

            Changing(CallsItselfThroughProxy first) {
                bean = first;
            }

            void set(CallsItselfThroughProxy next) {
                bean = next;
            }

            Receipt go() {
                return bean.charge("careful-1");
            }
        }

        Changing changing() {
            return new Changing(this);
        }

        List<Receipt> byNestedClasses() {
            CallsItselfThroughProxy proxy = self;
            Supplier<Receipt> captured = new Supplier<>() {
                @Override
                public Receipt get() {
                    return proxy.charge("careful-1");
                }
            };
            Changing changing = changing();
            changing.set(proxy);
            return List.of(new Inner().byField(), new Holder(proxy).go(), captured.get(), changing.go());
        }

        Receipt byInnerClassOfTheProxy() {
            return self.new OfTheProxy().go();
        }
    }

    @Test
    void aBeanMayCallItselfThroughItsProxy() {
        try (var other =
                TestApps.builder(cluster, CallsItselfThroughProxy.class).run()) {
            CallsItselfThroughProxy bean = other.getBean(CallsItselfThroughProxy.class);
            assertThat(List.of(bean.byOverload(), bean.byProvider(), bean.byReference(), bean.byArgument(bean)))
                    .containsOnly(bean.unbound().apply(bean, "careful-1"));
            assertThat(bean.byNestedClasses()).containsOnly(bean.byInnerClassOfTheProxy());
            assertThat(runs).hasValue(1);
        }
    }

    interface Payer<T> {
        @Once(key = "#p0")
        T pay(T key);
    }

    static final class FinalPayer implements Payer<String> {
        @Override
        @Retryable
        public String pay(String key) {
            return "run " + runs.incrementAndGet();
        }
    }

    @EnableRetry
    static class ByInterfaces {}

    @Test
    @SuppressWarnings("unchecked")
    void anInterfaceCanHaveTheAnnotationAndTheProxy() {
        try (var other =
                TestApps.builder(cluster, ByInterfaces.class, FinalPayer.class).run()) {
            Payer<String> payer = other.getBean(Payer.class);
            assertThat(AopUtils.isJdkDynamicProxy(payer)).isTrue();
            assertThat(List.of(payer.pay("interface-1"), payer.pay("interface-1")))
                    .containsOnly("run 1");
        }
    }

    /** An application that has no optional library. */
    static class MinimalApp {
        @Once(key = "#key")
        String run(String key) {
            return UUID.randomUUID().toString();
        }

        public static void main(String[] args) {
            try (var bare = TestApps.builder(args[0], MinimalApp.class).run()) {
                MinimalApp bean = bare.getBean(MinimalApp.class);
                System.out.print(bean.run("bare-0001").equals(bean.run("bare-0001")));
            }
        }
    }

    @Test
    void onceNeedsNoOptionalLibrary() throws Exception {
        String path = Arrays.stream(System.getProperty("java.class.path").split(File.pathSeparator))
                .filter(jar ->
                        !jar.matches(".*(spring-(tx|jdbc|orm|data|retry|kafka|security)|tools.jackson|aspectj|mockito|"
                                + "micrometer-core|spring-web|tomcat|actuator|spring-boot-(health|micrometer|servlet|web)|kotlin|"
                                + "spring-boot-(jdbc|jpa|sql|data|hibernate|jackson|transaction|persistence|kafka)).*"))
                .collect(Collectors.joining(File.pathSeparator));
        Process process = TestApps.javaCommand(
                        path, MinimalApp.class.getName(), cluster.endpoints().get(0))
                .start();
        assertThat(new String(process.getInputStream().readAllBytes())).endsWith("true");
    }
}
