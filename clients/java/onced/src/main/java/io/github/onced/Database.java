package io.github.onced;

import java.sql.Connection;
import javax.sql.DataSource;

/** Begins and ends the transactions of {@link Tx}. Implement it for a library that manages transactions itself. */
public interface Database {
    /** What runs in a transaction. */
    @FunctionalInterface
    interface Body {
        /**
         * Runs the marker's statements and the work.
         *
         * @param flush sends the changes that the library holds in memory, and throws if it cannot commit
         */
        void run(Connection connection, Runnable flush) throws Exception;
    }

    /** Returns where the connections come from. */
    DataSource dataSource();

    /** Throws if this thread cannot begin a transaction. It is called before the key is claimed. */
    default void check() {}

    /** Returns one of the TRANSACTION_ constants of {@link Connection}, or a negative number for the default level. */
    default int isolation() {
        return -1;
    }

    /**
     * Runs the body in a new transaction, never in a savepoint of another. If the body throws, it rolls back and throws
     * the same. Otherwise it commits, and throws unless PostgreSQL has confirmed that without a warning.
     */
    void transact(Body body) throws Exception;
}
