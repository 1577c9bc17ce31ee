package io.github.onced.txtest;

import io.github.onced.Onced;
import io.github.onced.spring.Once;
import io.github.onced.spring.OncedAutoConfiguration;
import io.github.onced.txtest.Worker.Request;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.Id;
import jakarta.persistence.PersistenceException;
import jakarta.persistence.SequenceGenerator;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.function.Function;
import javax.sql.DataSource;
import org.hibernate.Session;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Import;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/** The part of {@link Worker} that uses {@code @Once(tx = true)}, with the transaction manager for JDBC or for JPA. */
class SpringWorker {
    private final BeanFactory beans;

    SpringWorker(BeanFactory beans) {
        this.beans = beans;
    }

    @EnableAutoConfiguration
    @Import(SpringWorker.class)
    static class WithJpa {}

    @EnableTransactionManagement
    @Import({SpringWorker.class, OncedAutoConfiguration.class})
    static class WithJdbc {}

    @Entity(name = "orders")
    static class Order {
        @Id
        @GeneratedValue(generator = "orders")
        @SequenceGenerator(name = "orders", sequenceName = "orders_id_seq", allocationSize = 1)
        Integer id;

        String key;
        String receipt;
    }

    static Function<Request, String> start(Onced onced, DataSource pool, boolean jpa) {
        SpringWorker worker = new SpringApplicationBuilder(jpa ? WithJpa.class : WithJdbc.class)
                .properties("logging.level.root=off", "spring.main.banner-mode=off")
                .initializers((GenericApplicationContext context) -> {
                    context.registerBean(Onced.class, () -> onced);
                    context.registerBean(DataSource.class, () -> pool);
                    if (!jpa) {
                        context.registerBean(JdbcTransactionManager.class, () -> new JdbcTransactionManager(pool));
                    }
                })
                .run()
                .getBean(SpringWorker.class);
        return request -> {
            try {
                return request.isolation().isEmpty() ? worker.place(request) : worker.serializable(request);
            } catch (RuntimeException e) {
                throw e;
            } catch (Exception e) {
                throw new AssertionError("a checked exception has passed @Once", e);
            }
        };
    }

    @Once(key = "#request.key", request = "#request.key", lease = "5m", tx = true, operation = "place")
    String place(Request request) throws Exception {
        return steps(request);
    }

    private String steps(Request request) throws Exception {
        Connection connection = DataSourceUtils.getConnection(beans.getBean(DataSource.class));
        PlatformTransactionManager manager = beans.getBean(PlatformTransactionManager.class);
        return manager instanceof JdbcTransactionManager
                ? new JdbcSteps(request, connection, manager).run()
                : new JpaSteps(request, connection, beans.getBean(EntityManager.class)).run();
    }

    @Once(key = "#request.key", request = "#request.key", lease = "5m", tx = true, operation = "place")
    @Transactional(isolation = Isolation.SERIALIZABLE)
    String serializable(Request request) throws Exception {
        return steps(request);
    }

    private static final class JdbcSteps extends Worker.Steps {
        private final PlatformTransactionManager manager;

        JdbcSteps(Request request, Connection connection, PlatformTransactionManager manager) {
            super(request, connection);
            this.manager = manager;
        }

        @Override
        void nested(boolean fails) throws SQLException {
            var nested =
                    manager.getTransaction(new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_NESTED));
            insert();
            if (fails) {
                manager.rollback(nested);
            } else {
                manager.commit(nested);
            }
        }
    }

    private static final class JpaSteps extends Worker.Steps {
        private final EntityManager entities;

        JpaSteps(Request request, Connection connection, EntityManager entities) {
            super(request, connection);
            this.entities = entities;
        }

        @Override
        void insert() {
            unflushed();
            entities.flush();
        }

        @Override
        void unflushed() {
            Order order = new Order();
            order.key = request.key();
            order.receipt = request.receipt();
            entities.persist(order);
        }

        @Override
        void swallow(String text) {
            try {
                if (text.startsWith("SELECT")) {
                    entities.createNativeQuery(text).getResultList();
                } else {
                    entities.createNativeQuery(text).executeUpdate();
                }
            } catch (PersistenceException ignored) {
                // That is the step.
            }
        }

        @Override
        void commit() {
            ((Session) entities.getDelegate()).getTransaction().commit();
        }

        @Override
        void rollback() {
            ((Session) entities.getDelegate()).getTransaction().rollback();
        }
    }
}
