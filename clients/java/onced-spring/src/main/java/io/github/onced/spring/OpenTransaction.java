package io.github.onced.spring;

import io.github.onced.Integration;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Keeps a guarded call out of its thread's transaction. It is loaded only if the application has spring-tx. */
final class OpenTransaction {
    private OpenTransaction() {}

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

    static boolean isActive() {
        return TransactionSynchronizationManager.isActualTransactionActive();
    }

    /** Refuses a method that would join a read-only transaction, where JPA drops its writes without an error. */
    static void rejectIfReadOnly(String what) {
        if (isActive() && TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            throw newRefusal(what, Integration.TRANSACTION_ADVICE);
        }
    }

    static void rejectIfActive(String what) {
        if (isActive()) {
            throw newRefusal(what, "Call it from outside");
        }
    }

    private static IllegalStateException newRefusal(String what, String advice) {
        String name = TransactionSynchronizationManager.getCurrentTransactionName();
        return new IllegalStateException(what + " was called inside "
                + (name == null ? "a transaction" : "the transaction of " + name)
                + ", so its key could be committed without its rows. " + advice + "; nothing was run");
    }
}
