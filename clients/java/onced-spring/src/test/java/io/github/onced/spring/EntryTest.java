package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.onced.Failed;
import io.github.onced.InFlight;
import io.github.onced.NotStarted;
import io.github.onced.Uncertain;
import io.github.onced.test.DevCluster;
import io.github.resilience4j.retry.RetryConfig;
import io.github.resilience4j.retry.RetryRegistry;
import io.github.resilience4j.retry.annotation.Retry;
import io.github.resilience4j.spring6.fallback.CompletionStageFallbackDecorator;
import io.github.resilience4j.spring6.fallback.FallbackDecorators;
import io.github.resilience4j.spring6.fallback.FallbackExecutor;
import io.github.resilience4j.spring6.retry.configure.RetryAspect;
import io.github.resilience4j.spring6.retry.configure.RetryConfigurationProperties;
import io.github.resilience4j.spring6.spelresolver.SpelResolver;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.Advisor;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.DefaultBeanFactoryPointcutAdvisor;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.NameMatchMethodPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.EnableAspectJAutoProxy;
import org.springframework.core.task.SimpleAsyncTaskExecutor;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.scheduling.annotation.AnnotationAsyncExecutionInterceptor;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionTemplate;

/** Counts the entries into a method, with each kind of advice inside and outside of {@link Once}. */
@Timeout(300)
class EntryTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static final Map<String, ConfigurableApplicationContext> apps = new HashMap<>();
    static volatile MethodInterceptor custom;
    static volatile String managerFailsAt;

    final String key = UUID.randomUUID().toString();
    final AtomicInteger entries = new AtomicInteger();

    static class Down extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    static class Bank {
        @Once(key = "#key", request = "#key", notStartedFor = Down.class)
        @Transactional
        public String transactional(String key, Callable<String> work) throws Exception {
            return work.call();
        }

        @Once(key = "#key", request = "#key", notStartedFor = Down.class)
        @Async
        public CompletableFuture<String> async(String key, Callable<String> work) throws Exception {
            return CompletableFuture.completedFuture(work.call());
        }

        @Once(key = "#key", request = "#key", notStartedFor = Down.class)
        @Cacheable(cacheNames = "results", key = "#key")
        public String cacheable(String key, Callable<String> work) throws Exception {
            return work.call();
        }

        @Once(key = "#key", request = "#key", notStartedFor = Down.class)
        @Retryable(backoff = @Backoff(1))
        public String springRetry(String key, Callable<String> work) throws Exception {
            return work.call();
        }

        @Once(key = "#key", request = "#key", notStartedFor = Down.class)
        @Retry(name = "bank")
        public String resilience4j(String key, Callable<String> work) throws Exception {
            return work.call();
        }

        @Once(key = "#key", request = "#key", notStartedFor = Down.class)
        @Retry(name = "bank")
        public CompletableFuture<String> resilience4jFuture(String key, Callable<String> work) {
            try {
                return CompletableFuture.completedFuture(work.call());
            } catch (Exception e) {
                return CompletableFuture.failedFuture(e);
            }
        }

        @Once(key = "#key", request = "#key")
        @Retry(name = "bank", fallbackMethod = "queue")
        public String withFallback(String key, Callable<String> work) throws Exception {
            return work.call();
        }

        String queue(Throwable error) {
            return "queued";
        }

        @Once(key = "#key", request = "#key", notStartedFor = Down.class)
        public String custom(String key, Callable<String> work) throws Exception {
            return work.call();
        }

        @Once(key = "#key", request = "#key")
        public String customPayouts(String key, Object payees, Callable<String> work) throws Exception {
            return work.call();
        }
    }

    static class Batch {
        List<String> payees;

        Batch(String... names) {
            payees = new ArrayList<>(List.of(names));
        }
    }

    /** Spring's real transactions, without a database. */
    static class Manager extends AbstractPlatformTransactionManager {
        private static final long serialVersionUID = 1L;

        @Override
        protected Object doGetTransaction() {
            return new Object();
        }

        @Override
        protected void doBegin(Object transaction, TransactionDefinition definition) {
            if ("begin".equals(managerFailsAt)) {
                throw new CannotCreateTransactionException("the pool is full");
            }
        }

        @Override
        protected void doCommit(DefaultTransactionStatus status) {
            if ("commit".equals(managerFailsAt)) {
                managerFailsAt = null;
                throw new TransactionSystemException("the connection broke");
            }
        }

        @Override
        protected void doRollback(DefaultTransactionStatus status) {}
    }

    @EnableAspectJAutoProxy(proxyTargetClass = true)
    @EnableTransactionManagement(order = 0)
    static class Common {
        @Bean
        static CacheManager caches() {
            return new ConcurrentMapCacheManager();
        }

        @Bean
        static RetryAspect resilience4j(@Value("${order}") int order) {
            RetryConfigurationProperties properties = new RetryConfigurationProperties();
            properties.setRetryAspectOrder(order);
            RetryConfig config =
                    RetryConfig.custom().waitDuration(Duration.ofMillis(1)).build();
            SpelResolver literal = (method, arguments, text) -> text;
            FallbackDecorators decorators = new FallbackDecorators(List.of(new CompletionStageFallbackDecorator()));
            FallbackExecutor fallbacks = new FallbackExecutor(literal, decorators);
            return new RetryAspect(properties, RetryRegistry.of(config), List.of(), fallbacks, literal, null);
        }
    }

    @EnableRetry(order = -10)
    @EnableCaching(order = -10)
    @EnableAsync(proxyTargetClass = true)
    static class Outside {
        @Bean
        static Advisor custom() {
            return customAdvisor(-10);
        }
    }

    /** Spring puts @Async before all other advice, so here its interceptor is an advisor like any other. */
    @EnableRetry(order = 10)
    @EnableCaching(order = 10)
    static class Inside {
        @Bean
        static Advisor async() {
            DefaultPointcutAdvisor advisor = new DefaultPointcutAdvisor(
                    AnnotationMatchingPointcut.forMethodAnnotation(Async.class),
                    new AnnotationAsyncExecutionInterceptor(new SimpleAsyncTaskExecutor()));
            advisor.setOrder(10);
            return advisor;
        }

        @Bean
        static Advisor custom() {
            return customAdvisor(10);
        }
    }

    static Advisor customAdvisor(int order) {
        var advisor = new NameMatchMethodPointcutAdvisor((MethodInterceptor) call -> custom.invoke(call));
        advisor.setMappedName("custom*");
        advisor.setOrder(order);
        return advisor;
    }

    @BeforeAll
    static void startApp() {
        apps.put("outside", startApp(Outside.class, -10));
        apps.put("inside", startApp(Inside.class, 10));
    }

    static ConfigurableApplicationContext startApp(Class<?> setup, int order) {
        return TestApps.builder(cluster, Common.class, setup, Manager.class, Bank.class)
                .properties("order=" + order)
                .run();
    }

    @AfterAll
    static void stop() {
        apps.values().forEach(ConfigurableApplicationContext::close);
    }

    @BeforeEach
    void reset() {
        managerFailsAt = null;
    }

    static Stream<Arguments> allAdviceCases() {
        return Stream.of("transactional", "async", "cacheable", "springRetry", "resilience4j", "resilience4jFuture")
                .flatMap(method -> Stream.of(Arguments.of(method, "inside"), Arguments.of(method, "outside")));
    }

    static Stream<Arguments> retryAdviceCases() {
        return allAdviceCases().filter(row -> row.get()[0].toString().matches("springRetry|resilience4j.*"));
    }

    /** Each entry throws the next of the errors, or else returns. Returns the result, or the name of the error. */
    String callFailingWith(String method, String place, Exception... errors) throws Exception {
        int before = entries.get();
        Callable<String> work = () -> {
            int entry = entries.incrementAndGet();
            if (entry - before <= errors.length) {
                throw errors[entry - before - 1];
            }
            return "entry " + entry;
        };
        try {
            Object result = Bank.class
                    .getMethod(method, String.class, Callable.class)
                    .invoke(apps.get(place).getBean(Bank.class), key, work);
            return (String) (result instanceof CompletableFuture<?> future ? future.get() : result);
        } catch (ReflectiveOperationException | ExecutionException e) {
            return Futures.unwrapError(e.getCause()).getClass().getSimpleName();
        }
    }

    /** A try that claims the key again may come before the cluster has heard of the doubt. */
    static void assertDoubt(String outcome, String place) {
        assertThat(outcome).isIn(place.equals("inside") ? List.of("Uncertain") : List.of("Uncertain", "InFlight"));
    }

    @Test
    void theFixturesOrderAdviceInsideAndOutsideOnce() {
        apps.forEach((place, app) -> {
            List<String> chain = Stream.of(((Advised) app.getBean(Bank.class)).getAdvisors())
                    .map(advisor -> advisor.getAdvice().getClass().getSimpleName())
                    .toList();
            for (String advice : List.of(
                    "AnnotationAsyncExecutionInterceptor",
                    "CacheInterceptor",
                    "AnnotationAwareRetryOperationsInterceptor",
                    "AspectJAroundAdvice")) {
                assertThat(chain).contains(advice);
                assertThat(chain.indexOf(advice) > chain.indexOf("OnceAdvisor"))
                        .as(advice)
                        .isEqualTo(place.equals("inside"));
            }
        });
    }

    @ParameterizedTest
    @MethodSource("allAdviceCases")
    void aResultIsReplayed(String method, String place) throws Exception {
        assertThat(callFailingWith(method, place)).isEqualTo("entry 1");
        apps.get(place).getBean(CacheManager.class).getCache("results").clear();
        assertThat(callFailingWith(method, place)).isEqualTo("entry 1");
        assertThat(entries).hasValue(1);
    }

    @ParameterizedTest
    @MethodSource("allAdviceCases")
    void aTimeoutIsNeverRepeated(String method, String place) throws Exception {
        assertDoubt(callFailingWith(method, place, new IOException("timeout")), place);
        assertThat(callFailingWith(method, place)).isIn("Uncertain", "InFlight");
        assertThat(entries).hasValue(1);
    }

    @ParameterizedTest
    @MethodSource("allAdviceCases")
    void aFailureIsNeverRepeated(String method, String place) throws Exception {
        assertThat(callFailingWith(method, place, new Failed("declined"))).isEqualTo("Failed");
        assertThat(callFailingWith(method, place)).isEqualTo("Failed");
        assertThat(entries).hasValue(1);
    }

    @ParameterizedTest
    @MethodSource("allAdviceCases")
    void workThatDidNotStartRunsLater(String method, String place) throws Exception {
        assertThat(callFailingWith(method, place, new Down(), new Down(), new Down()))
                .isEqualTo("Down");
        assertThat(TestApps.keyStatus(cluster, key)).isEqualTo("released");
        assertThat(callFailingWith(method, place)).isEqualTo("entry " + entries.get());
    }

    @ParameterizedTest
    @MethodSource("retryAdviceCases")
    void aRetryEntersAgainOnlyAfterItsOwnNotStarted(String method, String place) throws Exception {
        assertThat(callFailingWith(method, place, new Down(), new Down())).isEqualTo("entry 3");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aNestedCallsNotStartedSaysNothingAboutTheMethod(boolean ownException) {
        Bank bank = apps.get("inside").getBean(Bank.class);
        assertThatThrownBy(() -> bank.resilience4j(key, () -> {
                    entries.incrementAndGet();
                    return bank.cacheable(key + "-inner", () -> {
                        throw ownException ? new Down() : new NotStarted();
                    });
                }))
                .isInstanceOf(Uncertain.class);
        assertThat(entries).hasValue(1);
    }

    @ParameterizedTest
    @ValueSource(strings = {"inside", "outside"})
    void aTimeoutInTheSecondEntryEndsTheRetries(String place) throws Exception {
        assertDoubt(callFailingWith("springRetry", place, new NotStarted(), new IOException()), place);
        assertThat(entries).hasValue(2);
    }

    @Test
    void aFallbackDoesNotHideARefusedRetry() throws Exception {
        assertThat(callFailingWith("withFallback", "inside", new IOException("timeout")))
                .isEqualTo("Uncertain");
        assertThat(entries).hasValue(1);
    }

    @Test
    void aTransactionAroundOnceIsRefused() {
        TransactionTemplate outer = new TransactionTemplate(apps.get("inside").getBean(Manager.class));
        outer.executeWithoutResult(status -> assertThatIllegalStateException()
                .isThrownBy(() -> apps.get("inside").getBean(Bank.class).transactional(key, () -> "entered")));
        assertThat(TestApps.keyStatus(cluster, key)).isEqualTo("none");
    }

    @Test
    void aTransactionThatCannotBeginFreesTheKey() throws Exception {
        managerFailsAt = "begin";
        assertThat(callFailingWith("transactional", "inside")).isEqualTo("NotStarted");
        managerFailsAt = null;
        assertThat(callFailingWith("transactional", "inside")).isEqualTo("entry 1");
    }

    static Object proceedOnClone(MethodInvocation call) throws Throwable {
        return ((ProxyMethodInvocation) call).invocableClone().proceed();
    }

    static Object proceedOrNull(MethodInvocation call) {
        try {
            return proceedOnClone(call);
        } catch (Throwable e) {
            return null;
        }
    }

    /** A retry as people write it, without a clone of the invocation. */
    static Object proceedUpToThreeTimes(MethodInvocation call) throws Throwable {
        for (int tries = 1; ; tries++) {
            try {
                return call.proceed();
            } catch (Exception e) {
                if (tries == 3) {
                    throw e;
                }
            }
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"inside", "outside"})
    void aLoopOverOneInvocationDoesNotRepeatATimeout(String place) throws Exception {
        custom = EntryTest::proceedUpToThreeTimes;
        assertDoubt(callFailingWith("custom", place, new IOException("timeout")), place);
        assertThat(entries).hasValue(1);
    }

    @ParameterizedTest
    @ValueSource(strings = {"inside", "outside"})
    void aLoopOverOneInvocationHasItsLastTryRecorded(String place) throws Exception {
        custom = EntryTest::proceedUpToThreeTimes;
        assertThat(callFailingWith("custom", place, new Down(), new Down())).isEqualTo("entry 3");
        assertThat(callFailingWith("custom", place)).isEqualTo("entry 3");
    }

    @Test
    void theAdviceOfAnUnguardedBeanIsNotCreatedEarly() {
        DefaultBeanFactoryPointcutAdvisor advisor = new DefaultBeanFactoryPointcutAdvisor();
        advisor.setAdviceBeanName("adviceThatDoesNotExistYet");
        advisor.setBeanFactory(apps.get("inside").getBeanFactory());
        ProxyFactory factory = new ProxyFactory((Runnable) () -> {});
        factory.addAdvisor(advisor);
        Object bean = factory.getProxy();
        assertThat(new AdviceOrder().postProcessAfterInitialization(bean, "unguarded"))
                .isSameAs(bean);
    }

    @Test
    void aSecondEntryGetsTheFirstResult() throws Exception {
        custom = call -> proceedOnClone(call) == null ? null : proceedOnClone(call);
        assertThat(callFailingWith("custom", "inside")).isEqualTo("entry 1");
        assertThat(entries).hasValue(1);
    }

    @Test
    void aSecondEntryInAnotherThreadGetsTheFirstResult() throws Exception {
        custom = call -> {
            CompletableFuture<Object> hedge = CompletableFuture.supplyAsync(() -> proceedOrNull(call));
            assertThat(proceedOnClone(call)).isEqualTo(hedge.join());
            return hedge.join();
        };
        assertThat(callFailingWith("custom", "inside")).isEqualTo("entry 1");
        assertThat(entries).hasValue(1);
    }

    @Test
    void aSecondEntryIsRefusedIfTheFirstDidNotCommit() throws Exception {
        TransactionTemplate own = new TransactionTemplate(apps.get("inside").getBean(Manager.class));
        managerFailsAt = "commit";
        custom = call -> {
            assertThatThrownBy(() -> own.execute(status -> proceedOrNull(call))).hasMessageContaining("broke");
            return own.execute(status -> proceedOrNull(call));
        };
        assertThat(callFailingWith("custom", "inside")).isEqualTo("Uncertain");
        assertThat(entries).hasValue(1);
    }

    String payOut(Object payees) throws Exception {
        return apps.get("inside")
                .getBean(Bank.class)
                .customPayouts(key, payees, () -> "entry " + entries.incrementAndGet());
    }

    static Object proceedWithPayees(MethodInvocation call, Object payees) throws Throwable {
        Object[] arguments = call.getArguments().clone();
        arguments[1] = payees;
        return ((ProxyMethodInvocation) call).invocableClone(arguments).proceed();
    }

    @ParameterizedTest
    @ValueSource(strings = {"chunks", "one buffer", "one bean", "swallowed"})
    void aSecondEntryWithOtherArgumentsIsAnError(String how) throws Exception {
        Batch batch = new Batch();
        custom = call -> {
            for (String payee : List.of("a", "b")) {
                batch.payees.clear();
                batch.payees.add(payee);
                try {
                    proceedWithPayees(
                            call,
                            how.equals("one bean") ? batch : how.equals("one buffer") ? batch.payees : List.of(payee));
                } catch (Error e) {
                    if (!how.equals("swallowed")) {
                        throw e;
                    }
                }
            }
            return "all paid";
        };
        assertThatThrownBy(() -> payOut(List.of("a", "b")))
                .isInstanceOf(Uncertain.class)
                .hasMessageContaining("other arguments");
        assertThatThrownBy(() -> payOut(List.of("a", "b"))).isInstanceOfAny(Uncertain.class, InFlight.class);
        assertThat(entries).hasValue(1);
    }

    @Test
    void aSecondEntryWithACopyOfTheArgumentsWarnsOnce() throws Exception {
        custom = call -> {
            proceedWithPayees(call, new Batch("a"));
            proceedWithPayees(call, new Batch("a"));
            return proceedWithPayees(call, new Batch("a"));
        };
        try (WarningCollector warnings = new WarningCollector()) {
            assertThat(payOut(new Batch("a"))).isEqualTo("entry 1");
            assertThat(warnings.messages).singleElement().asString().contains("customPayouts", "equal arguments");
        }
    }

    /** A circuit opens after a timeout, and the retry fails before it reaches the method. */
    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void adviceCannotFreeTheKeyAfterAnEntry(boolean ownException) throws Exception {
        custom = call -> {
            proceedOrNull(call);
            throw ownException ? new Down() : new NotStarted();
        };
        assertThat(callFailingWith("custom", "inside", new IOException("timeout")))
                .isEqualTo("Uncertain");
    }

    @Test
    void afterAnErrorWithoutAnEntryNoThreadEnters() throws Exception {
        MethodInvocation[] queued = {null};
        custom = call -> {
            queued[0] = call;
            throw new IllegalStateException("the time limit has passed");
        };
        assertThat(callFailingWith("custom", "inside")).isEqualTo("NotStarted");
        CompletableFuture.runAsync(() -> proceedOrNull(queued[0])).join();
        assertThat(entries).hasValue(0);
    }

    @Test
    void anErrorWhileTheMethodRunsIsADoubt() {
        CountDownLatch entered = new CountDownLatch(1);
        CompletableFuture<String> response = new CompletableFuture<>();
        custom = call -> {
            new Thread(new FutureTask<>(() -> proceedOrNull(call))).start();
            entered.await();
            throw new Down();
        };
        assertThatThrownBy(() -> apps.get("inside").getBean(Bank.class).custom(key, () -> {
                    entered.countDown();
                    return response.get();
                }))
                .isInstanceOf(Uncertain.class);
        response.complete("late");
    }
}
