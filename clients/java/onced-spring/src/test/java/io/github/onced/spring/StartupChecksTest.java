package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.junit.jupiter.params.provider.Arguments.arguments;

import io.github.onced.Onced;
import io.github.onced.Uncertain;
import io.github.onced.test.DevCluster;
import jakarta.annotation.PostConstruct;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.core.PriorityOrdered;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** What stops an application at its start. */
class StartupChecksTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static class Good {
        @Once(key = "#id")
        void pay(String id) {}
    }

    static class Private {
        @Once(key = "#id")
        private void pay(String id) {}
    }

    static class Final {
        @Once(key = "#id")
        public final void pay(String id) {}
    }

    static class InheritsFinal extends Final {}

    static class Static {
        @Once(key = "#id")
        public static void pay(String id) {}
    }

    static final class FinalClass extends Good {}

    static class CallsItself extends Good {
        void payFirst(List<String> ids) {
            pay(ids.get(0));
        }
    }

    static class InLambda extends Good {
        void payAll(List<String> ids) {
            ids.forEach(id -> pay(id.strip()));
        }
    }

    static class ByReference extends Good {
        void payAll(List<String> ids) {
            ids.forEach(this::pay);
        }
    }

    static class InInnerClass extends Good {
        class Job {
            void go() {
                pay("a");
            }
        }

        void later(InInnerClass another) {
            new Job().go();
        }
    }

    static class InAnonymousClasses extends Good {
        Supplier<Consumer<String>> later() {
            return new Supplier<>() {
                @Override
                public Consumer<String> get() {
                    return new Consumer<>() {
                        @Override
                        public void accept(String id) {
                            List.of(id).forEach(InAnonymousClasses.this::pay);
                        }
                    };
                }
            };
        }
    }

    static class InInnerField extends Good {
        final Job job = new Job();

        class Job {
            final Runnable task = () -> pay("a");
        }
    }

    static class InInnerConstructor extends Good {
        class Job {
            Job() {
                pay("a");
            }
        }

        void later(InInnerConstructor another) {
            new Job();
        }
    }

    static class InAnonymousInitializer extends Good {
        Object later(InAnonymousInitializer another) {
            return new Object() {
                {
                    pay("a");
                }
            };
        }
    }

    static class InFieldsOfInnerClasses extends Good {
        final Job job = new Job();

        class Job {
            final Step step = new Step();

            class Step {
                final Runnable task = new Runnable() {
                    @Override
                    public void run() {
                        pay("a");
                    }
                };
            }
        }
    }

    static class InHeldLambda extends Good {
        final Holder holder = new Holder(this);

        static class Holder {
            final Runnable task;

            Holder(InHeldLambda bean) {
                task = () -> bean.pay("a");
            }
        }
    }

    static class InRecord extends Good {
        record Job(String id, InRecord bean) {
            void go() {
                bean.pay(id);
            }
        }

        void later() {
            new Job("a", this).go();
        }
    }

    static class InHelper extends Good {
        static void help(InHelper bean) {
            bean.pay("a");
        }

        void later() {
            help(this);
        }
    }

    abstract static class Template<T> {
        abstract void pay(T id);

        void process(T id) {
            pay(id);
        }
    }

    static class FillsTemplate extends Template<String> {
        @Override
        @Once(key = "#id")
        void pay(String id) {}
    }

    interface Defaults {
        @Once(key = "#p0")
        default void pay(String id) {}

        default void payDefault() {
            pay("default");
        }
    }

    static class HasDefaults implements Defaults {}

    static class AtStart {
        @PostConstruct
        @Once(key = "'opening-balance'")
        void pay() {}
    }

    static class Opening {
        @Once(key = "'opening-balance'")
        void pay() {}
    }

    static class InitMethod {
        @Bean(initMethod = "pay")
        Opening opening() {
            return new Opening();
        }
    }

    static class Lazy {
        @Once(key = "#id")
        Stream<String> pay(String id) {
            return null;
        }
    }

    static class One {
        @Once(key = "#id")
        Mono<String> pay(String id) {
            return null;
        }
    }

    static class Many {
        @Once(key = "#id")
        Flux<String> pay(String id) {
            return null;
        }
    }

    static class Open {
        @Once(key = "#id")
        <T> List<T> pay(T id) {
            return null;
        }
    }

    static class Mistyped {
        @Once(key = "'pay:' + #di")
        void pay(String id) {}
    }

    static class Unparsed {
        @Once(key = "pay:{id}")
        void pay(String id) {}
    }

    static class NoUnit {
        @Once(key = "#id", ttl = "30")
        void pay(String id) {}
    }

    static class NoManager {
        @Once(key = "#id", tx = true)
        void pay(String id) {}
    }

    static class OtherManager extends NoManager {
        @Bean
        static PlatformTransactionManager manager() {
            return proxyOf(PlatformTransactionManager.class);
        }
    }

    @Transactional(readOnly = true)
    static class ReadOnly {
        @Once(key = "#id", tx = true)
        void pay(String id) {}

        @Bean
        static PlatformTransactionManager manager() {
            return new JdbcTransactionManager(new DriverManagerDataSource());
        }
    }

    static class Leaves {
        @Once(key = "#id", tx = true)
        @Transactional(propagation = Propagation.REQUIRES_NEW)
        void pay(String id) {}
    }

    static class FutureInTx {
        @Once(key = "#id", tx = true)
        CompletableFuture<String> pay(String id) {
            return null;
        }
    }

    static class BeforeCommit {
        @Once(key = "#id")
        @TransactionalEventListener(phase = TransactionPhase.BEFORE_COMMIT)
        public void pay(String id) {}
    }

    static class BothVerdicts {
        @Once(key = "#id", failedFor = IllegalStateException.class, notStartedFor = IllegalStateException.class)
        public void pay(String id) {}
    }

    static class OwnError {
        @Once(key = "#id", notStartedFor = Uncertain.class)
        public void pay(String id) {}
    }

    @EnableRetry
    static class Hidden implements Runnable {
        @Once(key = "#id")
        public void pay(String id) {}

        @Override
        @Retryable
        public void run() {}
    }

    interface Remote {
        @Once(key = "#id")
        void pay(String id);
    }

    static class Library {
        @Bean
        Remote remote() {
            return proxyOf(Remote.class);
        }
    }

    static class Early implements BeanPostProcessor, PriorityOrdered {

        @Override
        public int getOrder() {
            return 0;
        }
    }

    static class NeedsEarly {
        @Bean
        static Good good() {
            return new Good();
        }

        @Bean
        static Early early(Good good) {
            return new Early();
        }
    }

    static <T> T proxyOf(Class<T> type) {
        Object target = new Object();
        return type.cast(Proxy.newProxyInstance(
                type.getClassLoader(), new Class<?>[] {type}, (proxy, method, args) -> method.invoke(target, args)));
    }

    static Stream<Arguments> misuseCases() {
        return Stream.of(
                arguments(Private.class, "the method is private"),
                arguments(InheritsFinal.class, "the method is final"),
                arguments(Static.class, "the method is static"),
                arguments(FinalClass.class, "the class is final"),
                arguments(CallsItself.class, "CallsItself.payFirst calls it on the same object"),
                arguments(InLambda.class, "calls it on the same object"),
                arguments(ByReference.class, "ByReference.payAll calls it on the same object"),
                arguments(InInnerClass.class, "InInnerClass$Job.go calls it on the same object"),
                arguments(InAnonymousClasses.class, "InAnonymousClasses$1$1.accept calls it on the same object"),
                arguments(InInnerField.class, "InInnerField$Job.lambda"),
                arguments(InInnerConstructor.class, "InInnerConstructor$Job.<init> calls it on the same object"),
                arguments(InAnonymousInitializer.class, "InAnonymousInitializer$1.<init> calls it on the same object"),
                arguments(InFieldsOfInnerClasses.class, "Job$Step$1.run calls it on the same object"),
                arguments(InHeldLambda.class, "InHeldLambda$Holder.lambda"),
                arguments(InRecord.class, "InRecord$Job.go calls it on the same object"),
                arguments(InHelper.class, "InHelper.help calls it on the same object"),
                arguments(FillsTemplate.class, "Template.process calls it on the same object"),
                arguments(HasDefaults.class, "Defaults.payDefault calls it on the same object"),
                arguments(AtStart.class, "when the bean is created"),
                arguments(InitMethod.class, "when the bean is created"),
                arguments(Lazy.class, "Stream"),
                arguments(One.class, "Mono"),
                arguments(Many.class, "Flux"),
                arguments(Open.class, "a replay cannot know"),
                arguments(Mistyped.class, "#di is not a parameter"),
                arguments(Unparsed.class, "pay:{id}"),
                arguments(NoUnit.class, "ttl needs a unit"),
                arguments(NoManager.class, "TransactionManager"),
                arguments(OtherManager.class, "with one DataSource"),
                arguments(ReadOnly.class, "read-only"),
                arguments(Leaves.class, "propagation"),
                arguments(FutureInTx.class, "outside the transaction"),
                arguments(BeforeCommit.class, "use AFTER_COMMIT"),
                arguments(BothVerdicts.class, "remove it from one"),
                arguments(OwnError.class, "remove Uncertain"),
                arguments(Hidden.class, "only the methods of its interfaces"),
                arguments(Library.class, "a library implements"),
                arguments(NeedsEarly.class, "'good' has no proxy"));
    }

    static void assertStartFails(SpringApplicationBuilder app, String... says) {
        assertThatThrownBy(() -> app.run().close()).satisfies(e -> {
            StringBuilder messages = new StringBuilder();
            for (Throwable cause = e; cause != null; cause = cause.getCause()) {
                messages.append(cause.getMessage()).append('\n');
            }
            assertThat(messages).contains(says);
        });
    }

    @ParameterizedTest
    @MethodSource("misuseCases")
    void aMethodThatCannotBeGuardedStopsTheStart(Class<?> bean, String says) {
        assertStartFails(TestApps.builder(cluster, bean), "@Once on ", ".pay: ", says);
    }

    @Test
    void aRegisteredInstanceStopsTheStartUnlessItIsAMock() {
        assertStartFails(appWithRegisteredInstance(new Good()), "'good' has no proxy");
        Good mock = Mockito.mock(Good.class, Mockito.withSettings().mockMaker(MockMakers.SUBCLASS));
        try (var app = appWithRegisteredInstance(mock).run()) {
            assertThat(app.getBean(Good.class)).isSameAs(mock);
        }
    }

    private static SpringApplicationBuilder appWithRegisteredInstance(Good good) {
        return TestApps.builder(cluster)
                .initializers(context -> context.getBeanFactory().registerSingleton("good", good));
    }

    @ParameterizedTest
    @CsvSource({
        "onced.endpionts=x, onced.endpionts",
        "onced.tls.ca-file=x, onced.tls.ca-file",
        "onced.budget=soon, onced.budget",
        "onced.discovery=maybe, onced.discovery",
        "onced.token-file=/no/such/token, /no/such/token",
        "onced.ca-file=/no/such/ca, /no/such/ca",
        "onced.client-cert=/no/such/cert, /no/such/cert"
    })
    void aMistakeInAPropertyStopsTheStart(String property, String says) {
        assertStartFails(TestApps.builder(cluster).properties(property), says);
    }

    @Test
    void aMistypedSystemPropertyStopsTheStart() {
        System.setProperty("onced.namspace", "payments");
        try {
            assertStartFails(TestApps.builder(cluster), "onced.namspace");
        } finally {
            System.clearProperty("onced.namspace");
        }
    }

    @Test
    void theEnvironmentMayHaveTheVariablesOfANode() {
        Map<String, Object> variables = Map.of("ONCED_DATA_DIR", "x", "ONCED_NAMESPACE", "payments", "ONCED_TOKEN", "");
        StandardEnvironment environment = new StandardEnvironment();
        String name = StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;
        environment.getPropertySources().replace(name, new SystemEnvironmentPropertySource(name, variables));
        try (var app = TestApps.builder(cluster).environment(environment).run()) {
            assertThat(app.getBean(Onced.class).namespace()).isEqualTo("payments");
        }
    }
}
