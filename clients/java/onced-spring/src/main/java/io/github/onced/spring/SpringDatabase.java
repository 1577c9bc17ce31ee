package io.github.onced.spring;

import io.github.onced.Database;
import io.github.onced.Integration;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Statement;
import javax.sql.DataSource;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.beans.factory.annotation.BeanFactoryAnnotationUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.Ordered;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.annotation.TransactionManagementConfigurer;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.StringUtils;

/**
 * Lets {@link io.github.onced.Tx} use a transaction manager, so that repositories, an EntityManager and JdbcTemplate
 * take part: {@code Tx.of(onced, SpringDatabase.of(manager))}. {@code @Once(tx = true)} does that for a method.
 */
public final class SpringDatabase implements Database {
    private final PlatformTransactionManager manager;
    private final DefaultTransactionDefinition definition;
    private final DataSource dataSource;
    private final int isolation;

    private SpringDatabase(TransactionManager given, TransactionDefinition wanted) {
        BeanWrapper properties = PropertyAccessorFactory.forBeanPropertyAccess(given);
        if (!(given instanceof PlatformTransactionManager platform
                && properties.isReadableProperty("dataSource")
                && properties.getPropertyValue("dataSource") instanceof DataSource source)) {
            throw new IllegalArgumentException("tx needs a transaction manager with one DataSource, such as that of "
                    + "JDBC or JPA, and got " + given.getClass().getName());
        }
        if (wanted.isReadOnly()) {
            throw new IllegalArgumentException("tx writes a marker, so its transaction cannot be read-only");
        }
        manager = platform;
        dataSource = source;
        isolation = wanted.getIsolationLevel();
        definition = new DefaultTransactionDefinition(); // Tx sets the isolation level
        definition.setTimeout(wanted.getTimeout());
        definition.setName("onced's tx");
    }

    /** Uses the transactions of a manager for JDBC or JPA. */
    public static Database of(PlatformTransactionManager manager) {
        return of(manager, TransactionDefinition.withDefaults());
    }

    /** The same with the isolation level and the timeout of a definition. */
    public static Database of(PlatformTransactionManager manager, TransactionDefinition definition) {
        return new SpringDatabase(manager, definition);
    }

    /** Uses the manager and the settings that {@code @Transactional} has for the method. */
    static Database fromTransactionalAnnotation(ConfigurableListableBeanFactory beans, Class<?> type, Method method) {
        TransactionAttribute given =
                new AnnotationTransactionAttributeSource(false).getTransactionAttribute(method, type);
        if (given == null) {
            return new SpringDatabase(defaultTransactionManager(beans), TransactionDefinition.withDefaults());
        }
        switch (given.getPropagationBehavior()) {
            case TransactionDefinition.PROPAGATION_REQUIRES_NEW,
                    TransactionDefinition.PROPAGATION_NOT_SUPPORTED,
                    TransactionDefinition.PROPAGATION_NEVER ->
                throw new IllegalArgumentException(
                        "with this propagation the method would leave the transaction of the marker: remove it");
            default -> {}
        }
        String qualifier = given.getQualifier() == null ? null : beans.resolveEmbeddedValue(given.getQualifier());
        return new SpringDatabase(
                StringUtils.hasText(qualifier)
                        ? BeanFactoryAnnotationUtils.qualifiedBeanOfType(beans, TransactionManager.class, qualifier)
                        : defaultTransactionManager(beans),
                given);
    }

    private static TransactionManager defaultTransactionManager(ConfigurableListableBeanFactory beans) {
        TransactionManagementConfigurer configurer =
                beans.getBeanProvider(TransactionManagementConfigurer.class).getIfAvailable();
        return configurer == null
                ? beans.getBean(TransactionManager.class)
                : configurer.annotationDrivenTransactionManager();
    }

    @Override
    public DataSource dataSource() {
        return dataSource;
    }

    @Override
    public int isolation() {
        return isolation;
    }

    @Override
    public void check() {
        Runnable resume = Integration.suspendFinishedTransaction();
        try {
            OpenTransaction.rejectIfActive("tx");
        } finally {
            resume.run();
        }
    }

    @Override
    public void transact(Body body) throws Exception {
        Runnable resume = Integration.suspendFinishedTransaction();
        try {
            inNewTransaction(body);
        } finally {
            resume.run();
        }
    }

    private void inNewTransaction(Body body) throws Exception {
        TransactionStatus status = manager.getTransaction(definition);
        SuspendGuardAndCommitVerifier guard;
        try {
            if (!status.isNewTransaction()
                    || !(TransactionSynchronizationManager.getResource(dataSource)
                            instanceof ConnectionHolder holder)) {
                throw new IllegalTransactionStateException(
                        "the manager has begun no new transaction on its DataSource");
            }

            TransactionSynchronizationManager.setCurrentTransactionIsolationLevel(isolation < 0 ? null : isolation);
            guard = new SuspendGuardAndCommitVerifier(holder.getConnection());
            TransactionSynchronizationManager.registerSynchronization(guard);

            body.run(guard.connection, () -> {
                if (status.isRollbackOnly()) {
                    throw new UnexpectedRollbackException("the transaction was marked as rollback-only");
                }
                status.flush();
            });
        } catch (Exception | Error e) {
            try {
                manager.rollback(status);
            } catch (RuntimeException broken) {
                e.addSuppressed(broken);
            }
            throw e;
        }

        manager.commit(status);
        if (guard.aborted != null) {
            throw guard.aborted;
        }
    }

    /** Keeps the work inside one transaction, and finds out whether a callback has aborted that. */
    private static final class SuspendGuardAndCommitVerifier implements TransactionSynchronization {
        final Connection connection;
        SQLException aborted;
        private boolean ending;

        SuspendGuardAndCommitVerifier(Connection connection) {
            this.connection = connection;
        }

        /** The first, so that no other is suspended before it refuses. */
        @Override
        public int getOrder() {
            return Ordered.HIGHEST_PRECEDENCE;
        }

        @Override
        public void suspend() {
            if (!ending) {
                throw new IllegalTransactionStateException(
                        "inside tx, REQUIRES_NEW, NOT_SUPPORTED and other transaction "
                                + "managers are refused: their writes would stay after a rollback, and happen again at a retry");
            }
        }

        /** Spring ignores an error in beforeCompletion, and the driver ignores that COMMIT then rolls back. */
        @Override
        public void beforeCommit(boolean readOnly) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCompletion() {
                    try (Statement statement = connection.createStatement()) {
                        statement.execute("SELECT 1");
                        connection.clearWarnings();
                    } catch (SQLException e) {
                        aborted = e;
                    }
                }
            });
        }

        @Override
        public void beforeCompletion() {
            ending = true;
        }

        /** A COMMIT whose wait for a synchronous standby is cancelled succeeds, with a warning. */
        @Override
        public void afterCommit() {
            try {
                SQLWarning warning = connection.isClosed() ? null : connection.getWarnings();
                if (warning != null) {
                    aborted = new SQLException("PostgreSQL has warned at COMMIT: " + warning.getMessage(), warning);
                }
            } catch (SQLException e) {
                aborted = e;
            }
        }
    }
}
