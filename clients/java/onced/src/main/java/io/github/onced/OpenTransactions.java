package io.github.onced;

/** Sees the transactions of {@link Tx} and of Spring in this thread. */
final class OpenTransactions {
    private static final ThreadLocal<Boolean> IN_TX = new ThreadLocal<>();
    private static final boolean HAS_SPRING = isSpringPresent();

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

    /** Refuses a call whose key would be committed while the rows of its work can still roll back. */
    static void rejectIfOpen(Call call) {
        String open = IN_TX.get() != null ? "the work of a Tx" : HAS_SPRING ? SpringTransactions.describeOpen() : null;
        if (open != null) {
            throw new IllegalStateException("the call with the key " + call.key + " was made inside " + open
                    + ", so its key could be committed without its rows. " + Integration.TRANSACTION_ADVICE
                    + "; nothing was run");
        }
    }

    /** Takes a finished transaction of Spring off the thread. The result puts it back. */
    static Runnable suspendIfFinished() {
        return HAS_SPRING ? SpringTransactions.suspendIfFinished() : () -> {};
    }

    private static boolean isSpringPresent() {
        try {
            Class.forName("org.springframework.transaction.support.TransactionSynchronizationManager");
            return true;
        } catch (ClassNotFoundException | LinkageError absent) {
            return false;
        }
    }
}
