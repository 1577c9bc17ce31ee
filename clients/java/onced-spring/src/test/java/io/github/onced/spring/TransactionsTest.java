package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.Onced;
import io.github.onced.Tx;
import io.github.onced.Uncertain;
import io.github.onced.test.DevCluster;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.Version;
import java.io.IOException;
import java.lang.reflect.Proxy;
import java.net.URI;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Primary;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A whole Boot application with JPA, on the PostgreSQL of scripts/postgres.sh. test/system/tx has the races. */
@Timeout(300)
class TransactionsTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static ConfigurableApplicationContext app;
    static String url;
    static Shop shop;
    static EntityManager entities;
    static JdbcTemplate jdbc;
    static JdbcTemplate outside; // in no transaction
    String key;

    @Entity(name = "sales")
    static class Sale {
        @Id
        public String id;

        public String noteText;

        @Version
        public int version;
    }

    static class Shop {
        @Once(key = "#key", request = "#key", tx = true)
        public Object tx(String key, Callable<?> work) throws Exception {
            return work.call();
        }

        @Once(key = "#key", request = "#key", tx = true)
        @Transactional(isolation = Isolation.REPEATABLE_READ)
        public Object annotated(String key, Callable<?> work) throws Exception {
            return work.call();
        }

        @Once(key = "#key", request = "#key", tx = true)
        @Transactional("second")
        public Object inSecond(String key, Callable<?> work) throws Exception {
            return work.call();
        }

        @Once(key = "#key", request = "#key")
        @Transactional
        public Object plain(String key, Callable<?> work) throws Exception {
            return work.call();
        }

        @Retryable(retryFor = NotStarted.class, backoff = @Backoff(1))
        @Once(key = "#key", request = "#key", tx = true)
        @Transactional
        public Object retried(String key, Callable<?> work) throws Exception {
            return work.call();
        }

        @Async
        @Once(key = "#key", tx = true)
        public CompletableFuture<String> later(String key) {
            return CompletableFuture.completedFuture(sell(key).id);
        }

        @Once(key = "#key", tx = true)
        public Sale note(String key) {
            Sale sale = entities.find(Sale.class, key);
            sale.noteText = "noted";
            return sale;
        }
    }

    @EnableAutoConfiguration
    @EnableAsync
    @EnableRetry
    @Import(Shop.class)
    static class Setup {
        @Bean
        @Primary
        JpaTransactionManager transactionManager(EntityManagerFactory factory) {
            return new JpaTransactionManager(factory);
        }

        @Bean
        JdbcTransactionManager second() {
            return new JdbcTransactionManager(new DriverManagerDataSource(url + "_second"));
        }
    }

    @BeforeAll
    static void start() {
        URI server = URI.create(
                Objects.requireNonNull(System.getenv("ONCED_TEST_POSTGRES"), "run this under scripts/postgres.sh"));
        url = "jdbc:postgresql://" + server.getHost() + ":" + server.getPort() + server.getPath() + "?user="
                + server.getUserInfo() + "&currentSchema=springtx";
        outside = new JdbcTemplate(new DriverManagerDataSource(url));
        outside.execute("""
                DROP SCHEMA IF EXISTS springtx, springtx_second CASCADE;
                CREATE SCHEMA springtx; CREATE SCHEMA springtx_second;
                CREATE TABLE sales (id text PRIMARY KEY, note_text text, version int);
                CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text,
                  created_at timestamptz NOT NULL DEFAULT now());
                CREATE TABLE springtx_second.onced_effects (LIKE onced_effects INCLUDING ALL)""");
        app = new SpringApplicationBuilder(Setup.class)
                .properties(
                        "logging.level.root=off",
                        "spring.main.banner-mode=off",
                        "spring.datasource.url=" + url,
                        "spring.jackson.property-naming-strategy=SNAKE_CASE",
                        "spring.jackson.serialization.indent-output=true",
                        "onced.endpoints=" + String.join(",", cluster.endpoints()))
                .run();
        shop = app.getBean(Shop.class);
        entities = app.getBean(EntityManager.class);
        jdbc = app.getBean(JdbcTemplate.class);
    }

    @AfterAll
    static void stop() {
        app.close();
    }

    @BeforeEach
    void name(TestInfo test) {
        key = test.getTestMethod().orElseThrow().getName();
    }

    static Sale sell(String id) {
        Sale sale = new Sale();
        sale.id = id;
        entities.persist(sale);
        return sale;
    }

    int rows() {
        return outside.queryForObject("SELECT count(*) FROM sales WHERE id = ?", Integer.class, key);
    }

    String marker(String schema) {
        String sql = "SELECT max(outcome) FROM " + schema + ".onced_effects WHERE outcome::json->>'key' = ?";
        return outside.queryForObject(sql, String.class, key);
    }

    void nothingIsLeft(ThrowingCallable call, String says) {
        assertThatThrownBy(call).isInstanceOf(NotStarted.class).hasMessageContaining(says);
        assertThat(rows()).isZero();
        assertThat(TestApps.status(cluster, key)).isEqualTo("released");
    }

    static TransactionTemplate template(String manager, int propagation) {
        TransactionTemplate template = new TransactionTemplate(app.getBean(manager, PlatformTransactionManager.class));
        template.setPropagationBehavior(propagation);
        return template;
    }

    Callable<?> sellsWith(TransactionSynchronization callback) {
        return () -> {
            TransactionSynchronizationManager.registerSynchronization(callback);
            return sell(key).id;
        };
    }

    @Test
    void theResultIsFlushedAndWrittenByTheApplicationsMapper() throws Exception {
        shop.tx(key + "-first", () -> sell(key));
        shop.note(key);
        assertThat(shop.note(key).version).isEqualTo(1);
        assertThat(marker("springtx")).contains("\"note_text\"").doesNotContain("\n");
        assertThat(outside.queryForObject("SELECT version FROM sales WHERE id = ?", Integer.class, key))
                .isEqualTo(1);
    }

    @Test
    void theKeyIsCommittedAfterTheRowsOfTransactional() throws Exception {
        String[] atCommit = {null};
        shop.plain(key, sellsWith(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                atCommit[0] = TestApps.status(cluster, key);
            }
        }));
        assertThat(atCommit).containsExactly("pending");
        // The flush at the commit fails.
        assertThatThrownBy(() -> shop.plain(key + "-again", () -> sell(key))).isInstanceOf(Uncertain.class);
    }

    @Test
    void aCallInsideATransactionIsRefusedBeforeTheClaim() {
        Tx tx = Tx.of(app.getBean(Onced.class), SpringDatabase.of(app.getBean(PlatformTransactionManager.class)));
        for (boolean readOnly : new boolean[] {false, true}) {
            TransactionTemplate outer = template("transactionManager", TransactionDefinition.PROPAGATION_REQUIRED);
            outer.setReadOnly(readOnly);
            outer.executeWithoutResult(status -> {
                assertThatIllegalStateException().isThrownBy(() -> shop.plain(key, () -> 1));
                assertThatIllegalStateException().isThrownBy(() -> shop.tx(key, () -> 1));
                assertThatIllegalStateException().isThrownBy(() -> tx.once(Call.key(key), int.class, c -> 1));
            });
        }
        assertThat(TestApps.status(cluster, key)).isEqualTo("none");
        tx.once(Call.key(key), Sale.class, connection -> sell(key));
        assertThat(rows()).isOne();
    }

    @Test
    void aCheckedExceptionRollsBack() {
        nothingIsLeft(
                () -> shop.annotated(key, () -> {
                    sell(key);
                    entities.flush();
                    throw new IOException("no stock");
                }),
                "no stock");
    }

    @Test
    void aFailureRollsBackAndIsReplayed() {
        for (int i = 0; i < 2; i++) {
            assertThatThrownBy(() -> shop.annotated(key, () -> {
                        sell(key);
                        throw new Failed("declined", 7);
                    }))
                    .isInstanceOfSatisfying(
                            Failed.class, f -> assertThat(f.response(int.class)).isEqualTo(7));
        }
        assertThat(rows()).isZero();
        assertThat(marker("springtx")).endsWith("\"verdict\":\"failed\",\"response\":7,\"errorCode\":\"declined\"}");
    }

    @Test
    void rollbackOnlyIsNoSuccess() {
        Callable<?> work = () -> {
            TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
            return "sold";
        };
        nothingIsLeft(() -> shop.annotated(key, work), "rollback-only");
        key += "-jdbc";
        nothingIsLeft(() -> shop.inSecond(key, work), "rollback-only");
    }

    @Test
    void aFlushThatFailsFreesTheKey() {
        nothingIsLeft(() -> shop.tx(key, () -> sell(key).noteText = "\0"), "0x00");
    }

    @Test
    void anotherTransactionInsideIsRefused() {
        for (TransactionTemplate inner : new TransactionTemplate[] {
            template("transactionManager", TransactionDefinition.PROPAGATION_REQUIRES_NEW),
            template("transactionManager", TransactionDefinition.PROPAGATION_NOT_SUPPORTED),
            template("second", TransactionDefinition.PROPAGATION_REQUIRED)
        }) {
            nothingIsLeft(() -> shop.tx(key, () -> inner.execute(status -> 1)), "REQUIRES_NEW");
        }
    }

    @Test
    void afterTheCommitACallbackMayHaveATransactionAndMayFail() throws Exception {
        Object result = shop.tx(key, sellsWith(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                template("transactionManager", TransactionDefinition.PROPAGATION_REQUIRES_NEW)
                        .execute(status -> sell(key + "-audit"));
                throw new IllegalStateException("the mail server is down");
            }
        }));
        assertThat(result).isEqualTo(key);
        assertThat(TestApps.status(cluster, key)).isEqualTo("committed");
        key += "-audit";
        assertThat(rows()).isOne();
    }

    @Test
    void aCommitThatRollsBackInSilenceIsNoSuccess() {
        Callable<?> work = sellsWith(new TransactionSynchronization() {
            @Override
            public void beforeCompletion() {
                jdbc.execute("SELECT 1/0");
            }
        });
        nothingIsLeft(() -> shop.tx(key, work), "aborted");
    }

    @Test
    void transactionalChoosesTheManagerAndTheIsolation() throws Exception {
        shop.inSecond(key, () -> 1);
        assertThat(marker("springtx")).isNull();
        assertThat(marker("springtx_second")).contains("committed");
        assertThat(shop.annotated(key + "-2", () -> jdbc.queryForObject("SHOW transaction_isolation", String.class)))
                .isEqualTo("repeatable read");
    }

    @Test
    void eachRetryHasATransactionOfItsOwn() throws Exception {
        int[] runs = {0};
        shop.retried(key, () -> {
            sell(key);
            return jdbc.queryForObject("SELECT 1/" + runs[0]++, Integer.class);
        });
        assertThat(runs).containsExactly(2);
        assertThat(rows()).isOne();
    }

    @Test
    void anAsyncMethodHasItsTransactionInItsThread() {
        assertThat(shop.later(key).join()).isEqualTo(shop.later(key).join());
        assertThat(rows()).isOne();
    }

    /** The entity manager outlives the transactions, bound as OpenEntityManagerInViewInterceptor binds it. */
    @Test
    void openInViewFlushesNothingOfAFailedAttempt() throws Exception {
        EntityManagerFactory factory = app.getBean(EntityManagerFactory.class);
        try (EntityManager open = factory.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(open));
            assertThat(entities.find(Sale.class, key)).isNull();
            assertThatThrownBy(() -> shop.tx(key + "-fails", () -> {
                        sell(key);
                        throw new Failed("declined");
                    }))
                    .isInstanceOf(Failed.class);
            assertThat(rows()).isZero();
            shop.tx(key, () -> sell(key));
            assertThat(rows()).isOne();
        } finally {
            TransactionSynchronizationManager.unbindResource(factory);
        }
    }

    // The rest uses Tx with plain JDBC.

    Object once(DataSource source, Tx.Work<?> work) {
        return Tx.of(cluster.client(), source).once(Call.key(key).waitFor(Duration.ofMinutes(1)), Object.class, work);
    }

    PreparedStatement insert(Connection connection) throws SQLException {
        PreparedStatement insert = connection.prepareStatement("INSERT INTO sales (id) VALUES (?)");
        insert.setString(1, key);
        return insert;
    }

    @Test
    void aStatementIsRefusedAfterTheWork() {
        PreparedStatement[] kept = {null};
        once(jdbc.getDataSource(), connection -> (kept[0] = insert(connection)).getConnection() == connection);
        assertThatThrownBy(kept[0]::execute).hasMessageContaining("has ended");
        assertThat(marker("springtx")).contains("\"response\":true");
    }

    @Test
    void anIgnoredRefusalOfRollbackCommitsNothing() {
        nothingIsLeft(
                () -> once(jdbc.getDataSource(), connection -> {
                    insert(connection).execute();
                    assertThatThrownBy(connection::rollback).isInstanceOf(SQLException.class);
                    return "cancelled";
                }),
                "must not call rollback");
    }

    @Test
    void anInterruptRollsBackAndStaysSet() {
        nothingIsLeft(
                () -> {
                    try {
                        once(jdbc.getDataSource(), connection -> {
                            insert(connection).execute();
                            throw new InterruptedException();
                        });
                    } finally {
                        assertThat(Thread.interrupted()).isTrue();
                    }
                },
                "InterruptedException");
    }

    @Test
    void afterAnErrorARetryDoesTheWork() {
        assertThatThrownBy(() -> once(jdbc.getDataSource(), connection -> {
                    insert(connection).execute();
                    throw new StackOverflowError();
                }))
                .isInstanceOf(StackOverflowError.class);
        assertThat(rows()).isZero();
        assertThat(once(jdbc.getDataSource(), connection -> insert(connection).executeUpdate()))
                .isEqualTo(1);
    }

    @Test
    void aPoolMayHaveAutocommitOffAndASchema() {
        try (HikariDataSource pool = new HikariDataSource()) {
            pool.setJdbcUrl(url + "_none");
            pool.setMaximumPoolSize(1);
            nothingIsLeft(() -> once(new DriverManagerDataSource(url + "_none"), c -> 1), "CREATE TABLE onced_effects");
            pool.setAutoCommit(false);
            pool.setSchema("springtx");
            Tx.of(cluster.client(), pool, Connection.TRANSACTION_SERIALIZABLE)
                    .once(
                            Call.key(key),
                            int.class,
                            connection -> insert(connection).executeUpdate());
            assertThat(rows()).isOne();
        }
    }

    @Test
    void aConnectionWithTheWritesOfAnotherTransactionIsRefused() {
        template("transactionManager", TransactionDefinition.PROPAGATION_REQUIRED)
                .executeWithoutResult(status -> {
                    jdbc.update("INSERT INTO sales (id) VALUES (?)", key);
                    DataSource shared = new TransactionAwareDataSourceProxy(jdbc.getDataSource());
                    nothingIsLeft(() -> once(shared, connection -> 1), "inside a transaction");
                });
        assertThat(rows()).isOne();
    }

    @Test
    void anotherDatabaseIsRefused() {
        Object fake = Proxy.newProxyInstance(
                getClass().getClassLoader(),
                new Class<?>[] {DataSource.class, Connection.class, DatabaseMetaData.class},
                (proxy, method, args) -> method.getReturnType() == String.class ? "MySQL" : proxy);
        assertThatIllegalArgumentException()
                .isThrownBy(() -> Tx.of(cluster.client(), (DataSource) fake))
                .withMessageContaining("MySQL");
    }
}
