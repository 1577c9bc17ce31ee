package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.Onced;
import io.github.onced.Tx;
import io.github.onced.Uncertain;
import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.net.URI;
import java.sql.Connection;
import java.sql.Statement;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.IntSupplier;
import javax.sql.DataSource;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;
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
import org.springframework.context.event.EventListener;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.TestContextManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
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

        @Once(key = "#id", outsideDatabase = true)
        public String charge(String id) {
            return "charged";
        }

        @Once(key = "#id", request = "#id")
        public Object with(String id, Connection connection, Callable<?> work) throws Exception {
            return work.call();
        }

        @Once(key = "#id", request = "#id", outsideDatabase = true)
        public Object chargeWith(String id, Connection connection) {
            return "charged";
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

        @TransactionalEventListener(condition = "#event.how == 'once'")
        public void plain(Placed event) {
            onced.once(Call.key(event.id()), Integer.class, attempt -> insertInTransaction(event.id()));
        }

        @EventListener(condition = "#event.how == 'afterCommit'")
        public void later(Placed event) {
            afterCommit(() -> plain(event));
        }

        @Transactional
        public int inTransaction(IntSupplier work) {
            return work.getAsInt();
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

    /** The row would never commit if this joined a transaction that has finished. */
    static int insertInTransaction(String id) {
        return transaction.execute(status -> status.isNewTransaction() ? insertPayout(id) : 0);
    }

    static void afterCommit(Runnable action) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                action.run();
            }
        });
    }

    int countRows() {
        return jdbc.queryForObject("SELECT count(*) FROM payouts WHERE id = ?", Integer.class, id);
    }

    @BeforeAll
    static void start() {
        URI server = URI.create(Objects.requireNonNull(
                System.getenv("ONCED_TEST_POSTGRES"), "run this under scripts/install/postgres.sh"));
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
    @ValueSource(strings = {"plain", "tx", "another bean", "Tx", "once", "afterCommit"})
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

    void assertRefusedBeforeTheClaim(ThrowingCallable call) {
        assertThatThrownBy(call).hasMessageContainingAll("outsideDatabase", "Tx", "nothing was run");
        assertThat(TestApps.keyStatus(cluster, id)).isEqualTo("none");
    }

    @Test
    void aCallInsideATransactionIsRefusedUnlessItsEffectIsOutsideTheDatabase() {
        Onced onced = cluster.client();
        Tx tx = Tx.of(onced, database);
        Payouts payouts = app.getBean(Payouts.class);
        List<Runnable> calls = List.of(
                () -> callWithoutTx(Call.key(id)),
                () -> onced.onceAsync(Call.key(id), Integer.class, attempt -> CompletableFuture.completedFuture(1)),
                () -> payouts.transactional(id));
        for (Runnable call : calls) {
            assertRefusedBeforeTheClaim(() -> transaction.executeWithoutResult(status -> call.run()));
            assertRefusedBeforeTheClaim(() -> tx.once(newCall(), Integer.class, connection -> {
                call.run();
                return 1;
            }));
        }

        assertThat(tx.once(
                        newCall(), Integer.class, c -> callWithoutTx(newCall().outsideDatabase())))
                .isOne();
        transaction.executeWithoutResult(status -> {
            assertThat(callWithoutTx(newCall().outsideDatabase())).isOne();
            assertThat(payouts.charge(id)).isEqualTo("charged");
        });
    }

    @Test
    void aReadOnlyOrSuspendedTransactionRefusesNoCall() {
        TransactionTemplate readOnly = new TransactionTemplate(transaction.getTransactionManager());
        readOnly.setReadOnly(true);
        readOnly.executeWithoutResult(
                status -> assertThat(callWithoutTx(newCall())).isOne());
        TransactionTemplate none = withPropagation(TransactionDefinition.PROPAGATION_NOT_SUPPORTED);
        transaction.executeWithoutResult(outer -> none.executeWithoutResult(
                inner -> assertThat(callWithoutTx(newCall())).isOne()));
    }

    @Test
    void aNewTransactionAfterACommitRefusesACall() {
        TransactionTemplate next = withPropagation(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        assertRefusedBeforeTheClaim(() -> transaction.executeWithoutResult(
                first -> afterCommit(() -> next.execute(second -> callWithoutTx(Call.key(id))))));
    }

    @ContextConfiguration(classes = Setup.class)
    static class UsersTest {
        @Transactional
        public void test() {}
    }

    @Test
    void theTransactionOfATestIsExemptUntilATransactionalMethodJoinsIt() throws Exception {
        TestContextManager framework = new TestContextManager(UsersTest.class);
        UsersTest instance = new UsersTest();
        framework.beforeTestMethod(instance, UsersTest.class.getMethod("test"));
        try {
            assertThat(TransactionSynchronizationManager.isActualTransactionActive())
                    .isTrue();
            assertRefusedBeforeTheClaim(
                    () -> app.getBean(Listeners.class).inTransaction(() -> callWithoutTx(Call.key(id))));
            assertThat(callWithoutTx(newCall())).isOne();
            app.getBean(Payouts.class).transactional(id);
            assertThat(countRows()).isOne();
        } finally {
            framework.afterTestMethod(instance, UsersTest.class.getMethod("test"), null);
        }
    }

    @Test
    void uncommittedWritesOnAnArgumentLeaveTheKeyUncertainAndStopLaterCalls() throws Exception {
        Payouts payouts = app.getBean(Payouts.class);
        try (Connection connection = database.getConnection();
                Statement statement = connection.createStatement()) {
            connection.setAutoCommit(false);
            Callable<?> write = () -> statement.execute("INSERT INTO payouts VALUES ('any')");
            assertThat(payouts.with(id + "-read", connection, () -> statement.execute("SELECT 1")))
                    .isEqualTo(true);
            payouts.with(id + "-committed", connection, () -> {
                write.call();
                connection.commit();
                return null;
            });

            assertThatThrownBy(() -> payouts.with(id + "-written", connection, write))
                    .isInstanceOf(Uncertain.class)
                    .hasMessageContainingAll("outsideDatabase", "Tx");
            assertRefusedBeforeTheClaim(() -> payouts.with(id, connection, write));
            assertThat(payouts.chargeWith(id, connection)).isEqualTo("charged");
        }
    }

    static TransactionTemplate withPropagation(int propagation) {
        return new TransactionTemplate(
                transaction.getTransactionManager(), new DefaultTransactionDefinition(propagation));
    }

    static Call newCall() {
        return Call.key(UUID.randomUUID());
    }

    static int callWithoutTx(Call call) {
        return cluster.client().once(call, Integer.class, attempt -> 1);
    }
}
