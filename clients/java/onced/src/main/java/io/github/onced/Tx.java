package io.github.onced;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * Does work in a PostgreSQL transaction once. A marker row commits together with the work, so after a crash at any
 * point a retry either finds the outcome or does the work. Create one for a database and share it. It needs this table:
 *
 * <pre>
 * CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text,
 *   created_at timestamptz NOT NULL DEFAULT now());
 * </pre>
 */
public final class Tx {
    private static final Duration DEFAULT_REDRIVE_WINDOW = Duration.ofHours(24);

    private final Onced onced;
    private final Database database;

    /** Work that has no effect outside its transaction. */
    @FunctionalInterface
    public interface Work<T> {
        /** Does the work. The connection refuses to commit or roll back, and refuses everything after the work. */
        T run(Connection connection) throws Exception;
    }

    private Tx(Onced onced, Database database) {
        this.onced = Objects.requireNonNull(onced, "the client is null");
        this.database = database;
        TxAttempt.isolationStatement(database.isolation());
        DataSource source = Objects.requireNonNull(database.dataSource(), "the DataSource is null");
        String product;
        try (Connection connection = source.getConnection()) {
            // Unwrapped, or HikariCP would roll back a new connection, and with that the setting of its schema.
            product = connection.unwrap(Connection.class).getMetaData().getDatabaseProductName();
        } catch (SQLException | RuntimeException unreachable) {
            return; // replays need no database, and an attempt reports the error
        }
        if (!"PostgreSQL".equals(product)) {
            throw new IllegalArgumentException("tx needs PostgreSQL, and this database is " + product);
        }
    }

    /** Uses plain JDBC. It borrows a connection now, to refuse a database that is not PostgreSQL. */
    public static Tx of(Onced onced, DataSource dataSource) {
        return of(onced, dataSource, -1);
    }

    /** The same with an isolation level, such as {@link Connection#TRANSACTION_SERIALIZABLE}. */
    public static Tx of(Onced onced, DataSource dataSource, int isolation) {
        return of(onced, new JdbcDatabase(dataSource, isolation));
    }

    /** Uses the transactions of a library. */
    public static Tx of(Onced onced, Database database) {
        return new Tx(onced, database);
    }

    /**
     * Runs the work in a transaction in this thread if it has not been done, and otherwise returns the recorded result.
     * If the work throws, its writes are rolled back. A {@link Failed} is recorded and replayed. Any other exception
     * becomes the cause of a {@link NotStarted}, and a retry runs the work. {@link Call#redriveFor} defaults to 24 hours.
     */
    public <T> T once(Call call, Class<T> type, Work<? extends T> work) {
        return once(call, ResultType.of(type), work);
    }

    /** The same for a generic type. */
    @SuppressWarnings("unchecked")
    public <T> T once(Call call, ResultType<T> type, Work<? extends T> work) {
        Objects.requireNonNull(work, "the work is null");
        database.check();
        try {
            return (T) onced.once(
                    (call.redriveFor == null ? call.redriveFor(DEFAULT_REDRIVE_WINDOW) : call).asTransactional(),
                    ResultType.ofType(type.type()),
                    attempt -> new TxAttempt(onced, database, attempt)
                            .run(OpenTransactions.wrapToMarkThreadInTx(work), type.type()));
        } catch (Uncertain doubt) {
            // Each retry would find the same marker.
            throw doubt.getCause() instanceof TxAttempt.Ended ? doubt.withoutRedriveDeadline() : doubt;
        }
    }
}
