package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;

import io.github.onced.Call;
import io.github.onced.Onced;
import io.github.onced.test.DevCluster;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

@Timeout(300)
class ShutdownTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static final AtomicInteger paid = new AtomicInteger();

    static class Payouts {
        @Async
        @Once(key = "#id")
        public void pay(UUID id) {
            paid.incrementAndGet();
        }
    }

    /** Its only thread is busy until Spring destroys it. */
    static class Draining extends ThreadPoolTaskExecutor {
        private static final long serialVersionUID = 1L;
        final transient CountDownLatch destroyed = new CountDownLatch(1);

        @Override
        public void destroy() {
            destroyed.countDown();
            super.destroy();
        }
    }

    @EnableAsync
    static class Setup {
        @Bean
        Draining taskExecutor() {
            Draining executor = new Draining();
            executor.setWaitForTasksToCompleteOnShutdown(true);
            executor.setAwaitTerminationSeconds(200);
            return executor;
        }
    }

    @ParameterizedTest
    @CsvSource({"false, false", "true, false", "false, true"})
    void anExecutorWorksOffItsQueueBeforeTheClientIsClosed(boolean ownClient, boolean lazy) {
        paid.set(0);
        SpringApplicationBuilder builder = TestApps.builder(cluster, Setup.class, Payouts.class)
                .lazyInitialization(lazy)
                .initializers((GenericApplicationContext context) -> {
                    if (ownClient) {
                        context.registerBean(
                                Onced.class, () -> cluster.builder().build(), own -> own.setLazyInit(true));
                    }
                });
        Onced client;
        try (var app = builder.run()) {
            Draining executor = app.getBean(Draining.class);
            executor.submit(() -> {
                executor.destroyed.await();
                return null;
            });
            for (int i = 0; i < 20; i++) {
                app.getBean(Payouts.class).pay(UUID.randomUUID());
            }
            client = app.getBean(Onced.class);
        }
        assertThat(paid).hasValue(20);
        assertThatIllegalStateException()
                .isThrownBy(() -> client.once(Call.key("after-the-end"), Void.class, attempt -> null))
                .withMessageContaining("closed");
    }
}
