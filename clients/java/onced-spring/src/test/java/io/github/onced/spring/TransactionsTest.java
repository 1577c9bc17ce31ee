package io.github.onced.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.zaxxer.hikari.HikariDataSource;
import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.NotReplayable;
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
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.List;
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

/** A whole Boot application with JPA, on the PostgreSQL of scripts/install/postgres.sh. test/system/tx has the races. */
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
    @JsonIgnoreProperties("hibernate_lazy_initializer") // or Jackson 2 cannot write a proxy
    static class Sale {
        @Id
        public String id;

        public String noteText;

        @Version
        public int version;

        public String getId() {
            return id;
        }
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

        @Once(key = "#key", request = "#key")
        public void unflushed(String key, EntityManager manager, Runnable work) {
            work.run();
        }

        @Once(key = "#key", request = "#key")
        public void flushed(String key, EntityManager manager, Runnable work) {
            work.run();
            manager.flush();
        }

        @Async
        @Once(key = "#key", tx = true)
        public CompletableFuture<String> later(String key) {
            return CompletableFuture.completedFuture(persistSale(key).id);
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
        URI server = URI.create(Objects.requireNonNull(
                System.getenv("ONCED_TEST_POSTGRES"), "run this under scripts/install/postgres.sh"));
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

    static Sale persistSale(String id) {
        Sale sale = new Sale();
        sale.id = id;
        entities.persist(sale);
        return sale;
    }

    int countRows() {
        return outside.queryForObject("SELECT count(*) FROM sales WHERE id = ?", Integer.class, key);
    }

    String readMarker(String schema) {
        String sql = "SELECT max(outcome) FROM " + schema + ".onced_effects WHERE outcome::json->>'key' = ?";
        return outside.queryForObject(sql, String.class, key);
    }

    void assertRolledBackAndReleased(ThrowingCallable call, String says) {
        assertThatThrownBy(call).isInstanceOf(NotStarted.class).hasMessageContaining(says);
        assertThat(countRows()).isZero();
        assertThat(TestApps.keyStatus(cluster, key)).isEqualTo("released");
    }

    static TransactionTemplate transactionTemplate(String manager, int propagation) {
        TransactionTemplate template = new TransactionTemplate(app.getBean(manager, PlatformTransactionManager.class));
        template.setPropagationBehavior(propagation);
        return template;
    }

    Callable<?> saleWithCallback(TransactionSynchronization callback) {
        return () -> {
            TransactionSynchronizationManager.registerSynchronization(callback);
            return persistSale(key).id;
        };
    }

    @Test
    void theResultIsFlushedAndWrittenByTheApplicationsMapper() throws Exception {
        shop.tx(key + "-first", () -> persistSale(key));
        shop.note(key);
        assertThat(shop.note(key).version).isEqualTo(1);
        assertThat(readMarker("springtx")).contains("\"note_text\"").doesNotContain("\n");
        assertThat(outside.queryForObject("SELECT version FROM sales WHERE id = ?", Integer.class, key))
                .isEqualTo(1);
    }

    static class Basket {
        private final List<String> lines = new ArrayList<>();
        private int discount;
        public OffsetDateTime at;

        public List<String> getLines() {
            return lines;
        }
    }

    @Test
    void aResultIsReplayedExactlyOrNotEvenFromItsMarker() {
        Tx tx = Tx.of(app.getBean(Onced.class), SpringDatabase.of(app.getBean(PlatformTransactionManager.class)));
        Basket basket = new Basket();
        basket.getLines().add("tea");
        basket.at = OffsetDateTime.parse("2027-01-01T00:30+01:00");
        Call exact = Call.key(key + "-exact");
        tx.once(exact, Basket.class, connection -> basket);
        Basket replay = tx.once(exact, Basket.class, connection -> null);
        assertThat(replay.getLines()).containsExactly("tea");
        assertThat(replay.at).hasToString("2027-01-01T00:30+01:00");

        basket.discount = 10;
        assertThat(tx.once(Call.key(key), Basket.class, connection -> basket)).isSameAs(basket);
        assertThat(readMarker("springtx")).contains("\"responseOmitted\":true");
        assertThatThrownBy(() -> tx.once(Call.key(key), Basket.class, connection -> null))
                .isInstanceOf(NotReplayable.class);
    }

    @Test
    void aProxyOfHibernateIsReplayedAsItsEntity() throws Exception {
        shop.tx(key + "-first", () -> persistSale(key));
        Tx tx = Tx.of(app.getBean(Onced.class), SpringDatabase.of(app.getBean(PlatformTransactionManager.class)));
        assertThat(tx.once(Call.key(key), Sale.class, connection -> entities.getReference(Sale.class, key))
                        .getClass())
                .isNotEqualTo(Sale.class);
        assertThat(tx.once(Call.key(key), Sale.class, connection -> null).id).isEqualTo(key);
    }

    @Test
    void theKeyIsCommittedAfterTheRowsOfTransactional() throws Exception {
        String[] atCommit = {null};
        shop.plain(key, saleWithCallback(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                atCommit[0] = TestApps.keyStatus(cluster, key);
            }
        }));
        assertThat(atCommit).containsExactly("pending");
        // The flush at the commit fails.
        assertThatThrownBy(() -> shop.plain(key + "-again", () -> persistSale(key)))
                .isInstanceOf(Uncertain.class);
    }

    @Test
    void uncommittedChangesOfAnEntityManagerLeaveTheKeyUncertain() {
        shop.unflushed(key + "-shared", entities, () -> entities.find(Sale.class, key));
        try (EntityManager own = app.getBean(EntityManagerFactory.class).createEntityManager()) {
            own.getTransaction().begin();
            shop.unflushed(key + "-read", own, () -> own.find(Sale.class, key));
            Sale sale = new Sale();
            sale.id = key;
            assertThatThrownBy(() -> shop.unflushed(key, own, () -> own.persist(sale)))
                    .isInstanceOf(Uncertain.class);
            assertThatThrownBy(() -> shop.flushed(key + "-flushed", own, () -> {}))
                    .isInstanceOf(Uncertain.class);
            own.getTransaction().rollback();
        }
    }

    @Test
    void aCallInsideATransactionIsRefusedBeforeTheClaim() {
        Tx tx = Tx.of(app.getBean(Onced.class), SpringDatabase.of(app.getBean(PlatformTransactionManager.class)));
        for (boolean readOnly : new boolean[] {false, true}) {
            TransactionTemplate outer =
                    transactionTemplate("transactionManager", TransactionDefinition.PROPAGATION_REQUIRED);
            outer.setReadOnly(readOnly);
            outer.executeWithoutResult(status -> {
                assertThatIllegalStateException().isThrownBy(() -> shop.plain(key, () -> 1));
                assertThatIllegalStateException().isThrownBy(() -> shop.tx(key, () -> 1));
                assertThatIllegalStateException().isThrownBy(() -> tx.once(Call.key(key), int.class, c -> 1));
            });
        }
        assertThat(TestApps.keyStatus(cluster, key)).isEqualTo("none");
        tx.once(Call.key(key), Sale.class, connection -> persistSale(key));
        assertThat(countRows()).isOne();
    }

    @Test
    void aCheckedExceptionRollsBack() {
        assertRolledBackAndReleased(
                () -> shop.annotated(key, () -> {
                    persistSale(key);
                    entities.flush();
                    throw new IOException("no stock");
                }),
                "no stock");
    }

    @Test
    void aFailureRollsBackAndIsReplayed() {
        for (int i = 0; i < 2; i++) {
            assertThatThrownBy(() -> shop.annotated(key, () -> {
                        persistSale(key);
                        throw new Failed("declined", 7);
                    }))
                    .isInstanceOfSatisfying(
                            Failed.class, f -> assertThat(f.response(int.class)).isEqualTo(7));
        }
        assertThat(countRows()).isZero();
        assertThat(readMarker("springtx"))
                .endsWith("\"verdict\":\"failed\",\"response\":7,\"errorCode\":\"declined\"}");
    }

    @Test
    void rollbackOnlyIsNoSuccess() {
        Callable<?> work = () -> {
            TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
            return "sold";
        };
        assertRolledBackAndReleased(() -> shop.annotated(key, work), "rollback-only");
        key += "-jdbc";
        assertRolledBackAndReleased(() -> shop.inSecond(key, work), "rollback-only");
    }

    @Test
    void aFlushThatFailsFreesTheKey() {
        assertRolledBackAndReleased(() -> shop.tx(key, () -> persistSale(key).noteText = "\0"), "0x00");
    }

    @Test
    void anotherTransactionInsideIsRefused() {
        for (TransactionTemplate inner : new TransactionTemplate[] {
            transactionTemplate("transactionManager", TransactionDefinition.PROPAGATION_REQUIRES_NEW),
            transactionTemplate("transactionManager", TransactionDefinition.PROPAGATION_NOT_SUPPORTED),
            transactionTemplate("second", TransactionDefinition.PROPAGATION_REQUIRED)
        }) {
            assertRolledBackAndReleased(() -> shop.tx(key, () -> inner.execute(status -> 1)), "REQUIRES_NEW");
        }
    }

    @Test
    void afterTheCommitACallbackMayHaveATransactionAndMayFail() throws Exception {
        Object result = shop.tx(key, saleWithCallback(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                transactionTemplate("transactionManager", TransactionDefinition.PROPAGATION_REQUIRES_NEW)
                        .execute(status -> persistSale(key + "-audit"));
                throw new IllegalStateException("the mail server is down");
            }
        }));
        assertThat(result).isEqualTo(key);
        assertThat(TestApps.keyStatus(cluster, key)).isEqualTo("committed");
        key += "-audit";
        assertThat(countRows()).isOne();
    }

    @Test
    void aCommitThatRollsBackInSilenceIsNoSuccess() {
        Callable<?> work = saleWithCallback(new TransactionSynchronization() {
            @Override
            public void beforeCompletion() {
                jdbc.execute("SELECT 1/0");
            }
        });
        assertRolledBackAndReleased(() -> shop.tx(key, work), "aborted");
    }

    @Test
    void transactionalChoosesTheManagerAndTheIsolation() throws Exception {
        shop.inSecond(key, () -> 1);
        assertThat(readMarker("springtx")).isNull();
        assertThat(readMarker("springtx_second")).contains("committed");
        assertThat(shop.annotated(key + "-2", () -> jdbc.queryForObject("SHOW transaction_isolation", String.class)))
                .isEqualTo("repeatable read");
    }

    @Test
    void eachRetryHasATransactionOfItsOwn() throws Exception {
        int[] runs = {0};
        shop.retried(key, () -> {
            persistSale(key);
            return jdbc.queryForObject("SELECT 1/" + runs[0]++, Integer.class);
        });
        assertThat(runs).containsExactly(2);
        assertThat(countRows()).isOne();
    }

    @Test
    void anAsyncMethodHasItsTransactionInItsThread() {
        assertThat(shop.later(key).join()).isEqualTo(shop.later(key).join());
        assertThat(countRows()).isOne();
    }

    /** The entity manager outlives the transactions, bound as OpenEntityManagerInViewInterceptor binds it. */
    @Test
    void openInViewFlushesNothingOfAFailedAttempt() throws Exception {
        EntityManagerFactory factory = app.getBean(EntityManagerFactory.class);
        try (EntityManager open = factory.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(open));
            assertThat(entities.find(Sale.class, key)).isNull();
            assertThatThrownBy(() -> shop.tx(key + "-fails", () -> {
                        persistSale(key);
                        throw new Failed("declined");
                    }))
                    .isInstanceOf(Failed.class);
            assertThat(countRows()).isZero();
            shop.tx(key, () -> persistSale(key));
            assertThat(countRows()).isOne();
        } finally {
            TransactionSynchronizationManager.unbindResource(factory);
        }
    }

    // The rest uses Tx with plain JDBC.

    Object runInTx(DataSource source, Tx.Work<?> work) {
        return Tx.of(cluster.client(), source).once(Call.key(key).waitFor(Duration.ofMinutes(1)), Object.class, work);
    }

    PreparedStatement prepareInsert(Connection connection) throws SQLException {
        PreparedStatement insert = connection.prepareStatement("INSERT INTO sales (id) VALUES (?)");
        insert.setString(1, key);
        return insert;
    }

    @Test
    void aStatementIsRefusedAfterTheWork() {
        PreparedStatement[] kept = {null};
        runInTx(
                jdbc.getDataSource(),
                connection -> (kept[0] = prepareInsert(connection)).getConnection() == connection);
        assertThatThrownBy(kept[0]::execute).hasMessageContaining("has ended");
        assertThat(readMarker("springtx")).contains("\"response\":true");
    }

    @Test
    void anIgnoredRefusalOfRollbackCommitsNothing() {
        assertRolledBackAndReleased(
                () -> runInTx(jdbc.getDataSource(), connection -> {
                    prepareInsert(connection).execute();
                    assertThatThrownBy(connection::rollback).isInstanceOf(SQLException.class);
                    return "cancelled";
                }),
                "must not call rollback");
    }

    @Test
    void anInterruptRollsBackAndStaysSet() {
        assertRolledBackAndReleased(
                () -> {
                    try {
                        runInTx(jdbc.getDataSource(), connection -> {
                            prepareInsert(connection).execute();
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
        assertThatThrownBy(() -> runInTx(jdbc.getDataSource(), connection -> {
                    prepareInsert(connection).execute();
                    throw new StackOverflowError();
                }))
                .isInstanceOf(StackOverflowError.class);
        assertThat(countRows()).isZero();
        assertThat(runInTx(
                        jdbc.getDataSource(),
                        connection -> prepareInsert(connection).executeUpdate()))
                .isEqualTo(1);
    }

    @Test
    void aPoolMayHaveAutocommitOffAndASchema() {
        try (HikariDataSource pool = new HikariDataSource()) {
            pool.setJdbcUrl(url + "_none");
            pool.setMaximumPoolSize(1);
            assertRolledBackAndReleased(
                    () -> runInTx(new DriverManagerDataSource(url + "_none"), c -> 1), "CREATE TABLE onced_effects");
            pool.setAutoCommit(false);
            pool.setSchema("springtx");
            Tx.of(cluster.client(), pool, Connection.TRANSACTION_SERIALIZABLE)
                    .once(
                            Call.key(key),
                            int.class,
                            connection -> prepareInsert(connection).executeUpdate());
            assertThat(countRows()).isOne();
        }
    }

    @Test
    void aConnectionWithTheWritesOfAnotherTransactionIsRefused() {
        transactionTemplate("transactionManager", TransactionDefinition.PROPAGATION_REQUIRED)
                .executeWithoutResult(status -> {
                    jdbc.update("INSERT INTO sales (id) VALUES (?)", key);
                    DataSource shared = new TransactionAwareDataSourceProxy(jdbc.getDataSource());
                    assertRolledBackAndReleased(() -> runInTx(shared, connection -> 1), "inside a transaction");
                });
        assertThat(countRows()).isOne();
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
