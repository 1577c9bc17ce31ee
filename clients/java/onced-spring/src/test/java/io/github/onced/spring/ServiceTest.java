package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import io.github.onced.Conflict;
import io.github.onced.Failed;
import io.github.onced.Uncertain;
import io.github.onced.test.DevCluster;
import java.math.BigDecimal;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.util.ClassUtils;

/** The same checks for a service in Java and one in Kotlin, with Boot's own mapper. */
@Timeout(600)
class ServiceTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static URLClassLoader kotlin;
    static ConfigurableApplicationContext app;

    final String id = UUID.randomUUID().toString();
    final AtomicInteger runs = new AtomicInteger();
    final Runnable bank = runs::incrementAndGet;

    record OrderV1(String id, BigDecimal amount) {}

    record OrderV2(String id, BigDecimal amount, String coupon, String channel) {}

    interface Command {}

    record Capture(String id) implements Command {}

    record Refund(String id) implements Command {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "type")
    @JsonSubTypes({
        @JsonSubTypes.Type(value = Paid.class, name = "paid"),
        @JsonSubTypes.Type(value = Open.class, name = "open")
    })
    sealed interface Status {}

    record Paid(BigDecimal amount) implements Status {}

    record Open(String reason) implements Status {}

    static class Payments {
        @Once(key = "#id", request = "#order", failedFor = Service.Declined.class, notStartedFor = Service.Down.class)
        public List<Status> charge(String id, Object order, Runnable bank) {
            bank.run();
            return List.of(new Paid(new BigDecimal("10.50")), new Open("rest"));
        }

        @Once(key = "#id", request = "#order")
        public void first(String id, OrderV1 order, Runnable bank) {
            bank.run();
        }

        @Once(key = "#id", request = "#order", formerOperations = "io.github.onced.spring.ServiceTest$Payments.first")
        public void second(String id, OrderV2 order, Runnable bank) {
            bank.run();
        }

        @Once(key = "#id", request = "#command")
        public void execute(String id, Command command, Runnable bank) {
            bank.run();
        }

        @Once(key = "#id", request = "#id")
        public CompletableFuture<Void> later(String id, Runnable bank) {
            return CompletableFuture.runAsync(bank);
        }
    }

    record InJava(Payments payments) implements Service {
        @Override
        public Object charge(String id, int cents, Runnable bank) {
            return payments.charge(id, cents, bank);
        }

        @Override
        public void beforeDeploy(String id, Runnable bank) {
            payments.first(id, new OrderV1(id, BigDecimal.TEN), bank);
        }

        @Override
        public void afterDeploy(String id, String channel, Runnable bank) {
            payments.second(id, new OrderV2(id, BigDecimal.TEN, null, channel), bank);
        }

        @Override
        public void execute(String id, boolean refund, Runnable bank) {
            payments.execute(id, refund ? new Refund(id) : new Capture(id), bank);
        }

        @Override
        public void later(String id, Runnable bank) {
            payments.later(id, bank).join();
        }
    }

    @BeforeAll
    static void start(@TempDir Path classes) throws Exception {
        String path = System.getProperty("java.class.path");
        Process compiler = TestApps.javaCommand(
                        path,
                        "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler",
                        "-no-stdlib",
                        "-no-reflect",
                        "-java-parameters",
                        "-jvm-target",
                        "25",
                        "-cp",
                        path,
                        "-d",
                        classes.toString(),
                        Path.of(ServiceTest.class.getResource("/Shop.kt").toURI())
                                .toString())
                .start();
        String said = new String(compiler.getInputStream().readAllBytes());
        assertThat(compiler.waitFor()).as(said).isZero();
        kotlin = new URLClassLoader(new URL[] {classes.toUri().toURL()}, ServiceTest.class.getClassLoader());
        String moved = "org.springframework.boot.jackson.autoconfigure.JacksonAutoConfiguration";
        String jackson = ClassUtils.isPresent(moved, kotlin)
                ? moved
                : "org.springframework.boot.autoconfigure.jackson.JacksonAutoConfiguration";
        app = appWithBeans("shop.Payments", "shop.InKotlin", Payments.class.getName(), InJava.class.getName())
                .sources(kotlin.loadClass(jackson))
                .run();
    }

    static SpringApplicationBuilder appWithBeans(String... names) {
        Class<?>[] beans = Stream.of(names)
                .map(name -> ClassUtils.resolveClassName(name, kotlin))
                .toArray(Class<?>[]::new);
        return TestApps.builder(cluster, beans).resourceLoader(new DefaultResourceLoader(kotlin));
    }

    @AfterAll
    static void stop() throws Exception {
        app.close();
        kotlin.close();
    }

    static Stream<Named<Service>> javaAndKotlinServices() {
        List<Service> both = app.getBeanProvider(Service.class).stream().toList();
        assertThat(both).hasSize(2);
        return both.stream().map(service -> Named.of(service.getClass().getSimpleName(), service));
    }

    Runnable bankThatThrows(RuntimeException error) {
        return () -> {
            bank.run();
            throw error;
        };
    }

    @ParameterizedTest
    @MethodSource("javaAndKotlinServices")
    void resultsAreReplayed(Service service) {
        assertThat(service.charge(id, 5, bank)).isEqualTo(service.charge(id, 5, bank));
        assertThatThrownBy(() -> service.charge(id, 6, bank)).isInstanceOf(Conflict.class);
        service.later(id + "-later", bank);
        service.later(id + "-later", bank);
        assertThat(runs).hasValue(2);
    }

    @ParameterizedTest
    @MethodSource("javaAndKotlinServices")
    void aDeclinedPaymentStaysDeclined(Service service) {
        Service.Declined declined = new Service.Declined();
        assertThatThrownBy(() -> service.charge(id, 5, bankThatThrows(declined)))
                .isSameAs(declined);
        assertThatThrownBy(() -> service.charge(id, 5, bank))
                .isInstanceOfSatisfying(Failed.class, e -> assertThat(e.code()).isEqualTo("Declined"));
        assertThat(runs).hasValue(1);
    }

    @ParameterizedTest
    @MethodSource("javaAndKotlinServices")
    void onlyWorkThatDidNotStartRunsAgain(Service service) {
        Service.Down down = new Service.Down();
        for (int i = 0; i < 2; i++) {
            assertThatThrownBy(() -> service.charge(id, 5, bankThatThrows(down)))
                    .isSameAs(down);
        }
        for (int i = 0; i < 2; i++) {
            assertThatThrownBy(() -> service.charge(id, 5, bankThatThrows(new IllegalStateException(down))))
                    .isInstanceOf(Uncertain.class);
        }
        assertThat(runs).hasValue(3);
    }

    @ParameterizedTest
    @MethodSource("javaAndKotlinServices")
    void aRetryAfterADeployIsReplayed(Service service) {
        service.beforeDeploy(id, bank);
        service.afterDeploy(id, null, bank);
        assertThatThrownBy(() -> service.afterDeploy(id, "shop", bank)).isInstanceOf(Conflict.class);
        assertThat(runs).hasValue(1);
    }

    @ParameterizedTest
    @MethodSource("javaAndKotlinServices")
    void aRefundIsNoDuplicateOfItsCapture(Service service) {
        service.execute(id, false, bank);
        service.execute(id, false, bank);
        assertThatThrownBy(() -> service.execute(id, true, bank)).isInstanceOf(Conflict.class);
        assertThat(runs).hasValue(1);
    }

    @ParameterizedTest
    @CsvSource({
        "ReturnsResult, kotlin.Result",
        "ReturnsResults, kotlin.Result",
        "Suspends, a suspending function",
        "CallsItself, calls it on the same object",
        "NotOpen, the method is final"
    })
    void whatCannotBeGuardedInKotlinStopsTheStart(String bean, String says) {
        StartupChecksTest.assertStartFails(appWithBeans("shop." + bean), "@Once on shop." + bean + ".pay", says);
    }
}
