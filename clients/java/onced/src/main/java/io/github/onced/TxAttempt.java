package io.github.onced;

import static io.github.onced.TxStatements.FIND_MARKER_IN_OTHER_SCHEMAS;
import static io.github.onced.TxStatements.HAS_OTHER_MARKER_TABLES;
import static io.github.onced.TxStatements.INSERT_MARKER;
import static io.github.onced.TxStatements.READ_MARKER;
import static io.github.onced.TxStatements.RESTORE_ROLE_AND_PATH;
import static io.github.onced.TxStatements.ROLLBACK_TO_SAVEPOINT;
import static io.github.onced.TxStatements.SAVEPOINT;
import static io.github.onced.TxStatements.STORE_OUTCOME;
import static io.github.onced.TxStatements.SWITCH_ROLE_AND_PATH;

import java.lang.reflect.Type;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;

/** One attempt of {@link Tx}. The marker's primary key is the effect id, so only one of all attempts can commit. */
final class TxAttempt {
    private static final String CREATE_TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, "
            + "created_at timestamptz NOT NULL DEFAULT now())";
    private static final String SERIALIZATION_FAILURE = "40001";
    private static final Map<String, String> REMEDIES = Map.of( // by SQLSTATE
            "42P01",
            ". Create the table: " + CREATE_TABLE,
            "42P10",
            ". effect_id alone must be unique in onced_effects, or a retry runs the work again: "
                    + "run CREATE UNIQUE INDEX ON onced_effects (effect_id), "
                    + "or move the rows of a partitioned table into a plain one");
    private static final List<String> SAVEPOINT_GONE = List.of("25P01", "3B001"); // no transaction, or another one
    private static final int MAX_BEGINS = 10;
    private static final Database.Body COMMIT = (connection, flush) -> {};
    private static final System.Logger LOG = System.getLogger("io.github.onced");

    private final Onced onced;
    private final Database database;
    private final String key;
    private final String effectId;
    private final boolean redrive;

    private List<String> sessionAtInsert; // the result of INSERT_MARKER, once the marker is inserted
    private TxMarker writtenMarker; // the outcome that this attempt has tried to commit
    private String foundOutcome; // the outcome that the current transaction has read from a marker
    private boolean inserted; // the current transaction has inserted the marker
    private boolean markerExists; // another transaction has committed the marker
    private boolean rolledBack; // the work's writes are certainly gone
    private boolean endedByWork; // the work has ended the transaction

    /** No retry can settle the key. */
    static final class Ended extends Exception {
        private static final long serialVersionUID = 1L;

        Ended(Throwable cause) {
            super(
                    "the work ended the transaction itself, so a part of it may be committed. "
                            + "Leave COMMIT and ROLLBACK to tx",
                    cause);
        }
    }

    /** Leaves a transaction that has nothing to commit. */
    private static final class RollBack extends Exception {
        private static final long serialVersionUID = 1L;
    }

    TxAttempt(Onced onced, Database database, Attempt attempt) {
        this.onced = onced;
        this.database = database;
        key = attempt.key();
        effectId = attempt.effectId();
        redrive = attempt.redrives() > 0;
    }

    /** Returns the result in the committed marker. An exception other than Failed and NotStarted is a doubt. */
    EncodedResult run(Tx.Work<?> work, Type type) throws Exception {
        try {
            return transactOrRecoverMarker((connection, flush) -> runWorkAndStoreResult(connection, flush, work, type))
                    .resultOrThrowStoredFailure();
        } catch (Error e) {
            if (endedByWork) {
                writeEmptyMarkerToStopRedrives(e);
            }
            throw e;
        }
    }

    /** Runs the work, and writes its result into the marker. */
    private void runWorkAndStoreResult(Connection connection, Runnable flush, Tx.Work<?> work, Type type)
            throws Exception {
        try {
            try (TxConnectionGuard guard = new TxConnectionGuard(connection)) {
                Object value = work.run(guard.guardedConnection);
                flush.run(); // first, so that the result has the ids and versions that the database has
                writtenMarker = TxMarker.fromResultOrFailure(
                        onced.namespace(), key, onced.results.awaitAndEncode(value, type), null);
            }

            String switched = queryFirstValue(
                    connection,
                    SWITCH_ROLE_AND_PATH,
                    sessionAtInsert.get(0),
                    sessionAtInsert.get(1),
                    sessionAtInsert.get(2));
            List<String> previous = switched == null ? null : TxMarker.parseStringArray(switched);
            endedByWork = previous == null
                    || queryFirstValue(
                                    connection,
                                    STORE_OUTCOME,
                                    writtenMarker.text(),
                                    effectId,
                                    previous.get(0),
                                    previous.get(1))
                            == null;
            if (endedByWork) {
                throw new SQLException("the marker is not in the transaction any more");
            }
        } catch (Exception | Error e) {
            try {
                queryFirstValue(connection, ROLLBACK_TO_SAVEPOINT);
                rolledBack = true;
            } catch (SQLException gone) {
                endedByWork |= SAVEPOINT_GONE.contains(sqlState(gone));
            }
            throw e;
        }
    }

    /** Returns the committed marker, of this attempt or of another. */
    private TxMarker transactOrRecoverMarker(Database.Body work) throws Exception {
        try {
            return transactUnlessMarkerExists("", work);
        } catch (Ended e) {
            throw e;
        } catch (Exception e) {
            boolean interrupted = Thread.interrupted() || e instanceof InterruptedException;
            try { // a pool would give an interrupted thread no connection
                return findOutcomeAfterError(e);
            } finally {
                if (interrupted) {
                    Thread.currentThread().interrupt();
                }
            }
        }
    }

    /** Settles after an error, in a new transaction, by what the marker says. */
    private TxMarker findOutcomeAfterError(Exception cause) throws Exception {
        if (sessionAtInsert == null) {
            String remedy = REMEDIES.getOrDefault(sqlState(cause), "");
            throw markerExists ? cause : new NotStarted("the marker could not be written: " + cause + remedy, cause);
        }
        if (endedByWork) {
            throw writeEmptyMarkerToStopRedrives(new Ended(cause));
        }

        if (writtenMarker == null && cause instanceof Failed failed && failed.key() == null) {
            EncodedResult response = failed.givenResponse == null ? null : onced.results.encode(failed.givenResponse);
            Failed forAll = new Failed(failed.code(), response, failed.getCause()).allAttempts();
            writtenMarker = TxMarker.fromResultOrFailure(onced.namespace(), key, response, forAll);
            try {
                return transactUnlessMarkerExists(writtenMarker.text(), COMMIT);
            } catch (SQLException | RuntimeException e) {
                cause = e;
            }
        } else if (rolledBack) {
            throw asNotStarted(cause);
        }

        try {
            TxMarker committed = transactUnlessMarkerExists("", (connection, flush) -> {
                throw new RollBack();
            });
            LOG.log(System.Logger.Level.WARNING, key + ": the marker is committed, despite this error", cause);
            return committed;
        } catch (RollBack noMarker) {
            throw asNotStarted(cause);
        } catch (SQLException | RuntimeException e) {
            throw new SQLException("the transaction may be committed, and its marker cannot be read: " + e, cause);
        }
    }

    /** What the work wrote after its own ROLLBACK may stand, so this commits a marker without an outcome. */
    private <E extends Throwable> E writeEmptyMarkerToStopRedrives(E error) {
        try {
            transactUnlessMarkerExists("", COMMIT);
        } catch (Ended alreadyThere) {
            return error;
        } catch (Exception e) {
            error.addSuppressed(e);
        }
        return error;
    }

    /**
     * Begins a transaction and inserts the marker. If one is committed already, it returns that. Otherwise it calls
     * then, and commits unless that throws.
     */
    private TxMarker transactUnlessMarkerExists(String outcome, Database.Body then) throws Exception {
        for (int begins = 1; ; begins++) {
            inserted = false;
            foundOutcome = null;
            try {
                database.transact((connection, flush) -> {
                    insertMarker(connection, outcome);
                    if (inserted) {
                        then.run(connection, flush);
                    } else {
                        readExistingMarker(connection);
                    }
                });
            } catch (Exception e) {
                if ("".equals(foundOutcome)) {
                    throw new Ended(null);
                }
                // With a serialization failure here, the other attempt has committed after our snapshot.
                if (inserted || !sqlState(e).equals(SERIALIZATION_FAILURE) || begins == MAX_BEGINS) {
                    throw e;
                }
                continue;
            }

            boolean own = inserted || writtenMarker != null && foundOutcome.equals(writtenMarker.text());
            if (own) {
                return writtenMarker;
            }

            TxMarker marker = TxMarker.parse(foundOutcome, onced.results);
            if (marker == null) {
                throw new Ended(null);
            }
            return marker;
        }
    }

    private void insertMarker(Connection connection, String outcome) throws Exception {
        String isolation = isolationStatement(database.isolation());
        if (isolation != null) {
            queryFirstValue(connection, isolation);
        }
        if (sessionAtInsert == null) {
            queryFirstValue(connection, SAVEPOINT);
        } else {
            queryFirstValue(connection, RESTORE_ROLE_AND_PATH, sessionAtInsert.get(0), sessionAtInsert.get(1));
        }
        if (redrive && queryFirstValue(connection, HAS_OTHER_MARKER_TABLES, effectId) != null) {
            queryFirstValue(connection, FIND_MARKER_IN_OTHER_SCHEMAS);
        }
        String row = queryFirstValue(connection, INSERT_MARKER, effectId, outcome);
        if (row == null) {
            return;
        }
        List<String> settings = TxMarker.parseStringArray(row);
        if (settings.get(3).equals("u")) {
            throw new SQLException("onced_effects is unlogged, so a crash of PostgreSQL would lose its markers: "
                    + "run ALTER TABLE onced_effects SET LOGGED");
        }
        inserted = true;
        if (sessionAtInsert == null) {
            sessionAtInsert = settings;
        }
    }

    /** Reads the marker that another transaction has inserted. It counts only once this one has committed. */
    private void readExistingMarker(Connection connection) throws Exception {
        markerExists = true;
        foundOutcome = queryFirstValue(connection, READ_MARKER, effectId);
        if (foundOutcome == null) {
            throw new SQLException(
                    "another attempt has committed the marker, but it is in another schema or hidden from this role");
        }
        if (foundOutcome.isEmpty()) {
            throw new RollBack();
        }
    }

    /** Returns the statement for a level, or null. The driver would set it for the session, which PgBouncer shares. */
    static String isolationStatement(int level) {
        return level < 0
                ? null
                : "SET TRANSACTION ISOLATION LEVEL "
                        + switch (level) {
                            case Connection.TRANSACTION_READ_UNCOMMITTED, Connection.TRANSACTION_READ_COMMITTED ->
                                "READ COMMITTED";
                            case Connection.TRANSACTION_REPEATABLE_READ -> "REPEATABLE READ";
                            case Connection.TRANSACTION_SERIALIZABLE -> "SERIALIZABLE";
                            default -> throw new IllegalArgumentException(level + " is not an isolation level of JDBC");
                        };
    }

    /** Runs a statement, and returns the only column of its first row, or null. */
    static String queryFirstValue(Connection connection, String sql, String... values) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(sql)) {
            for (int i = 0; i < values.length; i++) {
                statement.setString(i + 1, values[i]);
            }
            if (!statement.execute()) {
                return null;
            }
            try (ResultSet rows = statement.getResultSet()) {
                return rows.next() ? rows.getString(1) : null;
            }
        }
    }

    private static String sqlState(Exception e) {
        return e instanceof SQLException coded && coded.getSQLState() != null ? coded.getSQLState() : "";
    }

    private static NotStarted asNotStarted(Exception cause) {
        return cause instanceof NotStarted notStarted && notStarted.key() == null
                ? notStarted
                : new NotStarted("nothing was committed: " + cause, cause);
    }
}
