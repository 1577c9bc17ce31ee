package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.Onced;
import io.github.onced.Tx;
import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.net.URI;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Level;
import java.util.logging.Logger;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Guarded calls in and after a transaction on PostgreSQL. It counts rows. */
@Timeout(300)
class TransactionEventsTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static ConfigurableApplicationContext app;
    static DataSource database;
    static JdbcTemplate jdbc;
    static TransactionTemplate transaction;

    final String id = UUID.randomUUID().toString();

    record Placed(String id, String how) {}

    static class Payouts {
        @TransactionalEventListener(condition = "#event.how == 'plain'")
        @Once(key = "#event.id")
        public void plain(Placed event) {
            insertPayout(event.id());
        }

        @TransactionalEventListener(condition = "#event.how == 'tx'")
        @Once(key = "#event.id", tx = true)
        public void tx(Placed event) {
            insertPayout(event.id());
        }

        @Once(key = "#id")
        @Transactional
        public void transactional(String id) {
            insertPayout(id);
        }

        @Once(key = "#id", request = "#id", tx = true, failedFor = IOException.class)
        @Retryable(backoff = @Backoff(1))
        public Object retried(String id, Callable<?> work) throws Exception {
            insertPayout(id);
            return work.call();
        }
    }

    static class Listeners {
        @Autowired
        Payouts payouts;

        @Autowired
        Onced onced;

        @TransactionalEventListener(condition = "#event.how == 'another bean'")
        public void delegate(Placed event) {
            payouts.transactional(event.id());
        }

        @TransactionalEventListener(condition = "#event.how == 'Tx'")
        public void direct(Placed event) {
            Tx.of(onced, SpringDatabase.of(transaction.getTransactionManager()))
                    .once(Call.key(event.id()), Integer.class, connection -> insertPayout(event.id()));
        }
    }

    @EnableTransactionManagement(order = 0)
    @EnableRetry(order = 10)
    static class Setup {
        @Bean
        JdbcTransactionManager transactionManager() {
            return new JdbcTransactionManager(database);
        }
    }

    static int insertPayout(String id) {
        return jdbc.update("INSERT INTO payouts VALUES (?)", id);
    }

    int countRows() {
        return jdbc.queryForObject("SELECT count(*) FROM payouts WHERE id = ?", Integer.class, id);
    }

    @BeforeAll
    static void start() {
        URI server = URI.create(
                Objects.requireNonNull(System.getenv("ONCED_TEST_POSTGRES"), "run this under scripts/postgres.sh"));
        database = new DriverManagerDataSource("jdbc:postgresql://" + server.getHost() + ":" + server.getPort()
                + server.getPath() + "?user=" + server.getUserInfo() + "&currentSchema=events");
        jdbc = new JdbcTemplate(database);
        jdbc.execute("""
                DROP SCHEMA IF EXISTS events CASCADE; CREATE SCHEMA events; CREATE TABLE payouts (id text);
                CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text,
                  created_at timestamptz NOT NULL DEFAULT now())""");
        app = TestApps.builder(cluster, Setup.class, Payouts.class, Listeners.class)
                .run();
        transaction = new TransactionTemplate(app.getBean(JdbcTransactionManager.class));
    }

    @AfterAll
    static void stop() {
        app.close();
    }

    @ParameterizedTest
    @ValueSource(strings = {"plain", "tx", "another bean", "Tx"})
    void aListenerCommitsItsRowsOnceAfterTheCommit(String how) {
        transaction.executeWithoutResult(status -> {
            app.publishEvent(new Placed(id, how));
            status.setRollbackOnly();
        });
        assertThat(TestApps.keyStatus(cluster, id)).isEqualTo("none");
        for (int i = 0; i < 2; i++) {
            transaction.executeWithoutResult(status -> app.publishEvent(new Placed(id, how)));
            assertThat(countRows()).isOne();
        }
        assertThat(TestApps.keyStatus(cluster, id)).isEqualTo("committed");
        assertThat(TransactionSynchronizationManager.getResourceMap()).isEmpty();
    }

    @Test
    void aRetryInsideTxDoesNotWriteTwice() {
        int[] entries = {0};
        assertThatThrownBy(() -> app.getBean(Payouts.class).retried(id, () -> {
                    if (entries[0]++ == 0) {
                        throw new NotStarted();
                    }
                    return 1;
                }))
                .isInstanceOf(NotStarted.class);
        assertThat(entries).containsExactly(1);
        assertThat(countRows()).isZero();
    }

    @Test
    void anOwnFailureRollsBackAndIsRecorded() {
        IOException declined = new IOException("declined");
        Callable<?> work = () -> {
            throw declined;
        };
        assertThatThrownBy(() -> app.getBean(Payouts.class).retried(id, work)).isSameAs(declined);
        assertThatThrownBy(() -> app.getBean(Payouts.class).retried(id, work)).isInstanceOf(Failed.class);
        assertThat(countRows()).isZero();
    }

    @Test
    void aPlainCallInsideATransactionIsWarnedOfOnceForEachOperation() {
        List<String> warnings = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("io.github.onced");
        Level level = logger.getLevel();
        logger.setLevel(Level.WARNING);
        logger.setFilter(record -> !warnings.add(record.getMessage()));
        try (Onced onced = cluster.builder().build()) {
            for (int i = 0; i < 2; i++) {
                callWithoutTx(onced, "outside");
                transaction.execute(status -> callWithoutTx(onced, "in-spring"));
                Tx.of(onced, database)
                        .once(Call.key(UUID.randomUUID()), Integer.class, c -> callWithoutTx(onced, "in-tx"));
            }
        } finally {
            logger.setFilter(null);
            logger.setLevel(level);
        }
        assertThat(warnings).hasSize(2);
        assertThat(warnings.get(0)).contains("\"in-spring\" runs inside an open transaction");
        assertThat(warnings.get(1)).contains("\"in-tx\" runs inside an open transaction");
    }

    static int callWithoutTx(Onced onced, String operation) {
        return onced.once(Call.key(UUID.randomUUID()).operation(operation), Integer.class, attempt -> 1);
    }
}
