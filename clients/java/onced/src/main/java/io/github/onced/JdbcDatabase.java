package io.github.onced;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLWarning;
import javax.sql.DataSource;

/** Runs each transaction on a connection of its own. */
record JdbcDatabase(DataSource dataSource, int isolation) implements Database {
    @Override
    public void transact(Body body) throws Exception {
        try (Connection connection = dataSource.getConnection()) {
            boolean autoCommit = connection.getAutoCommit();
            if (autoCommit) {
                connection.setAutoCommit(false);
            } else if (TxAttempt.queryFirstValue(connection, "SELECT txid_current_if_assigned()::text") == null) {
                connection.commit(); // a pool may have set the schema, and left that transaction open
            } else {
                throw new IllegalStateException(
                        "the DataSource gave a connection that is inside a transaction, which could still roll back");
            }

            try {
                body.run(connection, () -> {});
                connection.clearWarnings();
                connection.commit();
                SQLWarning warning = connection.getWarnings();
                if (warning != null) { // as when a wait for a synchronous standby is cancelled
                    throw new SQLException("PostgreSQL has warned at COMMIT: " + warning.getMessage(), warning);
                }
            } catch (Exception | Error e) {
                try {
                    connection.rollback();
                    connection.setAutoCommit(autoCommit); // not after a failed rollback, because it would commit
                } catch (SQLException broken) {
                    e.addSuppressed(broken);
                }
                throw e;
            }

            connection.setAutoCommit(autoCommit);
        }
    }
}
