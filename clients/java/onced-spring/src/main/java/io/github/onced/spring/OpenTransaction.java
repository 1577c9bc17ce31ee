package io.github.onced.spring;

import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Refuses a guarded call inside a transaction. It is loaded only if the application has spring-tx. */
final class OpenTransaction {
    private OpenTransaction() {}

    static void refuse(String what) {
        if (TransactionSynchronizationManager.isActualTransactionActive()) {
            String name = TransactionSynchronizationManager.getCurrentTransactionName();
            throw new IllegalStateException(what + " was called inside " + (name == null ? "a" : "the") + " transaction"
                    + (name == null ? "" : " of " + name)
                    + ", so its key could be committed without its rows. Call it from outside; nothing was run");
        }
    }
}
