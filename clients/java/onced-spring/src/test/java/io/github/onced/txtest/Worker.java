package io.github.onced.txtest;

import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.zaxxer.hikari.HikariDataSource;
import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.Onced;
import io.github.onced.Tx;
import io.github.onced.Uncertain;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import javax.sql.DataSource;

/**
 * Makes the calls of Tx that the tests of test/system/tx send, one JSON line each. The steps are in awkward_test.go.
 *
 * <p>Usage: Worker ADAPTER ENDPOINT DATABASE_URL
 */
public final class Worker {
    private static final ObjectMapper JSON = new ObjectMapper();
    static final String INSERT = "INSERT INTO orders (key, receipt) VALUES (?, ?)";

    private Worker() {}

    public record Request(
            @JsonProperty("Key") String key,
            @JsonProperty("Receipt") String receipt,
            @JsonProperty("Isolation") String isolation,
            @JsonProperty("Steps") List<String> steps) {}

    /** The function of a request. This class uses plain JDBC. */
    static class Steps {
        final Request request;
        final Connection connection;
        boolean branched;

        Steps(Request request, Connection connection) {
            this.request = request;
            this.connection = connection;
        }

        String run() throws Exception {
            for (String step : request.steps()) {
                String[] words = step.split(":", 2);
                switch (words[0]) {
                    case "insert" -> insert();
                    case "unflushed" -> unflushed();
                    case "sql" -> sql(words[1]);
                    case "swallow", "stray" -> swallow(words[1]);
                    case "branches" -> branches();
                    case "nested" -> nested(false);
                    case "nested-throw" -> nested(true);
                    case "commit" -> commit();
                    case "rollback" -> rollback();
                    case "autocommit" -> connection.setAutoCommit(true);
                    case "close" -> connection.close();
                    case "throw" -> throw new Exception("broke");
                    case "fail" -> throw new Failed("declined");
                    default -> throw new AssertionError("no step " + step);
                }
            }
            return request.receipt();
        }

        void insert() throws SQLException {
            try (PreparedStatement insert = connection.prepareStatement(INSERT)) {
                insert.setString(1, request.key());
                insert.setString(2, request.receipt());
                insert.execute();
            }
        }

        void unflushed() throws SQLException {
            insert();
        }

        void sql(String text) throws SQLException {
            try (Statement statement = connection.createStatement()) {
                statement.execute(text);
            }
        }

        void swallow(String text) {
            try {
                sql(text);
            } catch (SQLException ignored) {
                // That is the step.
            }
        }

        void branches() throws SQLException {
            branched = true;
            insert();
        }

        void nested(boolean fails) throws SQLException {
            Savepoint savepoint = connection.setSavepoint();
            insert();
            if (fails) {
                connection.rollback(savepoint);
            }
            connection.releaseSavepoint(savepoint);
        }

        void commit() throws SQLException {
            connection.commit();
        }

        void rollback() throws SQLException {
            connection.rollback();
        }
    }

    static DataSource pool(String url, String options) {
        URI uri = URI.create(url);
        HikariDataSource pool = new HikariDataSource();
        // The proxy and PgBouncer must see each COMMIT as text.
        pool.setJdbcUrl("jdbc:postgresql://" + uri.getHost() + ":" + uri.getPort() + uri.getPath()
                + "?sslmode=disable&gssEncMode=disable&prepareThreshold=0" + options);
        pool.setUsername(uri.getUserInfo());
        // When threads ask at once, HikariCP can open one connection too few. The tests hold the others, so only its
        // housekeeper can serve the last thread, and that opens a connection only to keep one idle.
        System.setProperty("com.zaxxer.hikari.housekeeping.periodMs", "200");
        pool.setMinimumIdle(1);
        pool.setMaximumPoolSize(40);
        pool.setConnectionTimeout(120_000);
        return pool;
    }

    private static Function<Request, String> jdbc(Onced onced, DataSource pool) {
        Tx plain = Tx.of(onced, pool);
        Tx serializable = Tx.of(onced, pool, Connection.TRANSACTION_SERIALIZABLE);
        return request -> {
            Call call = Call.key(request.key()).operation("place").request(request.key());
            Steps[] steps = {null};
            try {
                return (request.isolation().isEmpty() ? plain : serializable)
                        .once(call.lease(Duration.ofMinutes(5)), String.class, connection -> {
                            steps[0] = new Steps(request, connection);
                            return steps[0].run();
                        });
            } finally {
                if (steps[0] != null && steps[0].branched) {
                    steps[0].swallow("INSERT INTO orders (key) VALUES ('" + request.key() + "')");
                }
            }
        };
    }

    private static Map<String, Object> serve(Function<Request, String> place, Request request) {
        try {
            return Map.of("Key", request.key(), "Result", "ok", "Value", place.apply(request));
        } catch (RuntimeException | Error e) {
            boolean window =
                    e instanceof Uncertain doubt && doubt.redriveUntil().isPresent();
            String result = e.getClass().getSimpleName();
            return Map.of("Key", request.key(), "Result", result, "Error", e.toString(), "Window", window);
        }
    }

    public static void main(String[] args) throws Exception {
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        Onced onced = Onced.builder()
                .endpoints(args[1])
                .discovery(false)
                .budget(Duration.ofMinutes(1))
                .build();
        DataSource pool = pool(args[2], System.getenv("TXTEST_IMPATIENT") == null ? "" : "&socketTimeout=2");
        Function<Request, String> place =
                args[0].equals("jdbc") ? jdbc(onced, pool) : SpringWorker.start(onced, pool, args[0].startsWith("jpa"));
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = lines.readLine()) != null; ) {
            Request request = JSON.readValue(line, Request.class);
            new Thread(() -> out.println(JSON.valueToTree(serve(place, request)).toString())).start();
        }
    }
}
