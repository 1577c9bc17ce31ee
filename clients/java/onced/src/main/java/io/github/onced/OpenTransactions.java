package io.github.onced;

import java.lang.reflect.Method;

/** Sees the transactions of {@link Tx} and of Spring in this thread. */
final class OpenTransactions {
    private static final ThreadLocal<Boolean> IN_TX = new ThreadLocal<>();
    private static final Method ACTIVE = findSpringMethod("isActualTransactionActive");
    private static final Method READ_ONLY = findSpringMethod("isCurrentTransactionReadOnly");

    private OpenTransactions() {}

    /** Returns the work of a {@link Tx}, so that its transaction is seen while it runs. */
    static <T> Tx.Work<T> wrapToMarkThreadInTx(Tx.Work<T> work) {
        return connection -> {
            Boolean outer = IN_TX.get();
            IN_TX.set(true);
            try {
                return work.run(connection);
            } finally {
                IN_TX.set(outer);
            }
        };
    }

    /** Returns whether this thread is in a transaction that may write. */
    static boolean isInWritableTransaction() {
        if (IN_TX.get() != null) {
            return true;
        }
        try {
            return ACTIVE != null && (Boolean) ACTIVE.invoke(null) && !(Boolean) READ_ONLY.invoke(null);
        } catch (ReflectiveOperationException e) {
            return false;
        }
    }

    private static Method findSpringMethod(String name) {
        try {
            return Class.forName("org.springframework.transaction.support.TransactionSynchronizationManager")
                    .getMethod(name);
        } catch (ReflectiveOperationException | LinkageError absent) {
            return null;
        }
    }
}
