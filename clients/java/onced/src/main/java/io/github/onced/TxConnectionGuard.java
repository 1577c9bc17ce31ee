package io.github.onced;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;

/** Lends a connection to the work. It keeps the work from ending the transaction, and its threads from writing later. */
final class TxConnectionGuard implements AutoCloseable {
    private static final Set<String> ALWAYS_ALLOWED = Set.of("close", "isClosed", "cancel", "toString", "hashCode");

    final Connection guardedConnection;
    private final ReadWriteLock inUse = new ReentrantReadWriteLock();
    private boolean closed;
    private SQLException refused;

    TxConnectionGuard(Connection connection) {
        guardedConnection = (Connection) newGuardedProxy(Connection.class, connection);
    }

    private Object newGuardedProxy(Class<?> type, Object target) {
        return Proxy.newProxyInstance(
                TxConnectionGuard.class.getClassLoader(),
                new Class<?>[] {type},
                (proxy, method, args) -> switch (method.getName()) {
                    case "equals" -> proxy == args[0];
                    case "getConnection" -> guardedConnection;
                    case "unwrap" ->
                        ((Class<?>) args[0]).isInstance(proxy) ? proxy : invokeIfAllowed(target, method, args);
                    // As in try-with-resources. The connection goes back when the transaction has ended.
                    case "close" -> proxy == guardedConnection ? null : invokeAndUnwrapException(target, method, args);
                    default ->
                        ALWAYS_ALLOWED.contains(method.getName())
                                ? invokeAndUnwrapException(target, method, args)
                                : invokeIfAllowed(target, method, args);
                });
    }

    private Object invokeIfAllowed(Object target, Method method, Object[] args) throws Throwable {
        inUse.readLock().lock();
        try {
            if (closed) {
                throw new SQLException("the work of tx has ended, so this would be outside its transaction: "
                        + "wait for it inside the work");
            }
            if (endsTheTransaction(method.getName(), args)) {
                refused = new SQLException("the work of tx must not call " + method.getName()
                        + ": return to commit, throw to roll back, or use a savepoint");
                throw refused;
            }
            Object result = invokeAndUnwrapException(target, method, args);
            return Statement.class.isAssignableFrom(method.getReturnType())
                    ? newGuardedProxy(method.getReturnType(), result)
                    : result;
        } finally {
            inUse.readLock().unlock();
        }
    }

    private static boolean endsTheTransaction(String method, Object[] args) {
        return switch (method) {
            case "commit", "rollback" -> args == null;
            case "setAutoCommit" -> (Boolean) args[0];
            default -> false;
        };
    }

    private static Object invokeAndUnwrapException(Object target, Method method, Object[] args) throws Throwable {
        try {
            return method.invoke(target, args);
        } catch (InvocationTargetException e) {
            throw e.getCause();
        }
    }

    /** Waits for the statements that are under way. It throws a refusal that the work has ignored. */
    @Override
    public void close() throws SQLException {
        inUse.writeLock().lock();
        closed = true;
        inUse.writeLock().unlock();
        if (refused != null) {
            throw new SQLException(refused.getMessage(), refused);
        }
    }
}
