package io.github.onced.spring;

import io.github.onced.Integration;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Arrays;
import org.springframework.util.ClassUtils;

/**
 * Notices that a {@link Once} method has left uncommitted writes on a connection or an EntityManager among its
 * arguments. It can see those of PostgreSQL's driver, and the changes that Hibernate has not flushed.
 */
final class UncommittedWrites {
    private static final Class<?> POSTGRESQL = classOrNull("org.postgresql.core.BaseConnection");
    private static final Class<?> ENTITY_MANAGER = classOrNull("jakarta.persistence.EntityManager");
    private static final Class<?> SESSION = classOrNull("org.hibernate.Session");
    private static final Class<?> SESSION_WORK = classOrNull("org.hibernate.jdbc.ReturningWork");

    private final String name;
    private volatile boolean seen;

    UncommittedWrites(String name) {
        this.name = name;
    }

    void rejectIfSeenBefore(Object[] arguments) {
        if (seen && Arrays.stream(arguments).anyMatch(UncommittedWrites::isConnectionOrEntityManager)) {
            throw new IllegalStateException(name + " has left uncommitted writes on an argument in an earlier call. "
                    + Integration.TRANSACTION_ADVICE + "; nothing was run");
        }
    }

    void rejectIfLeftOn(Object[] arguments) {
        if (OnceAdvisor.HAS_TRANSACTIONS && OpenTransaction.isActive()) {
            return; // only that of a test gets here, and it never commits
        }
        for (Object argument : arguments) {
            if (isConnectionOrEntityManager(argument) && hasUncommittedWrites(argument)) {
                seen = true;
                throw new IllegalStateException(
                        name + " has left uncommitted writes on an argument, and those can still" + " roll back. "
                                + Integration.TRANSACTION_ADVICE);
            }
        }
    }

    private static boolean isConnectionOrEntityManager(Object argument) {
        return argument instanceof Connection || ENTITY_MANAGER != null && ENTITY_MANAGER.isInstance(argument);
    }

    private static boolean hasUncommittedWrites(Object argument) {
        try {
            return argument instanceof Connection connection ? hasWritten(connection) : hasChanged(argument);
        } catch (SQLException | ReflectiveOperationException closedOrUnknown) {
            return false;
        }
    }

    /** It asks only inside a transaction, because the question would otherwise begin one. */
    private static boolean hasWritten(Connection connection) throws SQLException, ReflectiveOperationException {
        if (POSTGRESQL == null || !connection.isWrapperFor(POSTGRESQL)) {
            return false;
        }
        String state = POSTGRESQL
                .getMethod("getTransactionState")
                .invoke(connection.unwrap(POSTGRESQL))
                .toString();
        if (!state.equals("OPEN")) {
            return state.equals("FAILED");
        }
        try (Statement statement = connection.createStatement();
                ResultSet row = statement.executeQuery("SELECT txid_current_if_assigned() IS NOT NULL")) {
            return row.next() && row.getBoolean(1);
        }
    }

    /** Spring's shared EntityManager refuses getTransaction, and has no writes outside of Spring's transactions. */
    private static boolean hasChanged(Object manager) throws ReflectiveOperationException {
        Method getTransaction = ENTITY_MANAGER.getMethod("getTransaction");
        Method isActive = getTransaction.getReturnType().getMethod("isActive");
        if (SESSION == null || !(Boolean) isActive.invoke(getTransaction.invoke(manager))) {
            return false;
        }
        Object session = ENTITY_MANAGER.getMethod("unwrap", Class.class).invoke(manager, SESSION);
        Object work = Proxy.newProxyInstance(
                SESSION_WORK.getClassLoader(),
                new Class<?>[] {SESSION_WORK},
                (proxy, method, given) -> hasWritten((Connection) given[0]));
        return (Boolean) SESSION.getMethod("isDirty").invoke(session)
                || (Boolean) SESSION.getMethod("doReturningWork", SESSION_WORK).invoke(session, work);
    }

    private static Class<?> classOrNull(String name) {
        ClassLoader loader = Once.class.getClassLoader();
        return ClassUtils.isPresent(name, loader) ? ClassUtils.resolveClassName(name, loader) : null;
    }
}
