package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.read.ListAppender;
import io.github.onced.test.DevCluster;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BiFunction;
import org.aspectj.lang.annotation.Aspect;
import org.aspectj.lang.annotation.Before;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.slf4j.LoggerFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.EnableAspectJAutoProxy;
import org.springframework.core.annotation.Order;
import org.springframework.security.access.AccessDeniedException;
import org.springframework.security.access.annotation.Secured;
import org.springframework.security.access.prepost.PostAuthorize;
import org.springframework.security.access.prepost.PreAuthorize;
import org.springframework.security.authentication.TestingAuthenticationToken;
import org.springframework.security.config.annotation.method.configuration.EnableMethodSecurity;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

/** Advice that is ordered inside transactions, and so inside {@link Once}. */
class AdviceOrderTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static final List<String> effects = new CopyOnWriteArrayList<>();
    static final ListAppender<ILoggingEvent> log = new ListAppender<>();
    static ConfigurableApplicationContext app;

    @Transactional
    static class Bank {
        @Once(key = "#key")
        @PreAuthorize("hasRole('TELLER')")
        public boolean before(String key) {
            return effects.add(key);
        }

        @Once(key = "#key")
        @Secured("ROLE_TELLER")
        public boolean secured(String key) {
            return effects.add(key);
        }

        @Once(key = "#key")
        @PostAuthorize("hasRole('TELLER')")
        public boolean after(String key) {
            return effects.add(key);
        }

        @Once(key = "#key")
        public boolean audited(String key) {
            return effects.add(key);
        }
    }

    @Aspect
    static class Inside {
        @Before("execution(* audited(..))")
        void note() {
            effects.add("inside");
        }
    }

    @Aspect
    @Order(-1)
    static class Outside {
        @Before("execution(* audited(..))")
        void note() {
            effects.add("outside");
        }
    }

    @EnableAspectJAutoProxy
    @EnableMethodSecurity(securedEnabled = true)
    @EnableTransactionManagement(order = 0)
    static class Setup {
        @Bean
        static PlatformTransactionManager manager() {
            return Mockito.mock(
                    PlatformTransactionManager.class, Mockito.withSettings().mockMaker(MockMakers.PROXY));
        }
    }

    @BeforeAll
    static void start() {
        log.start();
        app = TestApps.builder(cluster, Setup.class, Bank.class, Inside.class, Outside.class)
                .properties("logging.level." + Once.class.getName() + "=warn")
                .initializers(context -> ((Logger) LoggerFactory.getLogger(Once.class)).addAppender(log))
                .run();
    }

    @AfterAll
    static void stop() {
        app.close();
    }

    @AfterEach
    void reset() {
        effects.clear();
        SecurityContextHolder.clearContext();
    }

    static boolean callWithRole(String role, BiFunction<Bank, String, Boolean> method, String key) {
        SecurityContextHolder.getContext()
                .setAuthentication(new TestingAuthenticationToken("user", "", "ROLE_" + role));
        return method.apply(app.getBean(Bank.class), key);
    }

    static void assertReplaysAreAuthorized(BiFunction<Bank, String, Boolean> method, String key) {
        assertThat(callWithRole("TELLER", method, key)).isTrue();
        assertThatThrownBy(() -> callWithRole("GUEST", method, key)).isInstanceOf(AccessDeniedException.class);
        assertThat(callWithRole("TELLER", method, key)).isTrue();
        assertThat(effects).containsOnlyOnce(key);
    }

    @Test
    void aReplayIsAuthorized() {
        assertReplaysAreAuthorized(Bank::before, "before-01");
        assertReplaysAreAuthorized(Bank::secured, "secured-01");
        assertReplaysAreAuthorized(Bank::after, "after-001");
    }

    @Test
    void aDeniedCallClaimsNothing() {
        assertThatThrownBy(() -> callWithRole("GUEST", Bank::before, "denied-01"))
                .isInstanceOf(AccessDeniedException.class);
        assertThat(TestApps.keyStatus(cluster, "denied-01")).isEqualTo("none");
    }

    @Test
    void theStartWarnsOfOtherAdviceThatAReplaySkips() {
        callWithRole("GUEST", Bank::audited, "audited-1");
        callWithRole("GUEST", Bank::audited, "audited-1");
        assertThat(effects).containsExactly("outside", "inside", "audited-1", "outside");
        assertThat(log.list)
                .extracting(ILoggingEvent::getMessage)
                .singleElement()
                .asString()
                .contains("Bank.audited", "Inside'", "a replay skips");
    }
}
