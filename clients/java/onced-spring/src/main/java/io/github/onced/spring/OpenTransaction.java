package io.github.onced.spring;

import java.util.HashMap;
import java.util.Map;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Keeps a guarded call out of its thread's transaction. It is loaded only if the application has spring-tx. */
final class OpenTransaction {
    private OpenTransaction() {}

    /** During afterCompletion, where a @TransactionalEventListener runs, Spring still calls the transaction active. */
    private static boolean isCompletedButStillBound() {
        return TransactionSynchronizationManager.isActualTransactionActive()
                && !TransactionSynchronizationManager.isSynchronizationActive();
    }

    /** Takes a finished transaction off the thread, since writes that join it never commit. The result puts it back. */
    static Runnable suspendIfCompleted() {
        if (!isCompletedButStillBound()) {
            return () -> {};
        }
        Map<Object, Object> resources = new HashMap<>(TransactionSynchronizationManager.getResourceMap());
        String name = TransactionSynchronizationManager.getCurrentTransactionName();
        boolean readOnly = TransactionSynchronizationManager.isCurrentTransactionReadOnly();
        Integer isolation = TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();
        resources.keySet().forEach(TransactionSynchronizationManager::unbindResourceIfPossible);
        TransactionSynchronizationManager.clear();
        return () -> {
            resources.forEach((key, resource) -> {
                TransactionSynchronizationManager.unbindResourceIfPossible(key);
                TransactionSynchronizationManager.bindResource(key, resource);
            });
            TransactionSynchronizationManager.setCurrentTransactionName(name);
            TransactionSynchronizationManager.setCurrentTransactionReadOnly(readOnly);
            TransactionSynchronizationManager.setCurrentTransactionIsolationLevel(isolation);
            TransactionSynchronizationManager.setActualTransactionActive(true);
        };
    }

    /** Runs the action if the thread has a transaction, and that ends without a commit. */
    static void registerRollbackCallback(Runnable action) {
        if (TransactionSynchronizationManager.isSynchronizationActive()) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCompletion(int status) {
                    if (status != STATUS_COMMITTED) {
                        action.run();
                    }
                }
            });
        }
    }

    static void rejectIfActive(String what) {
        if (TransactionSynchronizationManager.isActualTransactionActive() && !isCompletedButStillBound()) {
            String name = TransactionSynchronizationManager.getCurrentTransactionName();
            throw new IllegalStateException(what + " was called inside " + (name == null ? "a" : "the") + " transaction"
                    + (name == null ? "" : " of " + name)
                    + ", so its key could be committed without its rows. Call it from outside; nothing was run");
        }
    }
}
